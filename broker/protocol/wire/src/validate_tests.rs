use super::*;
use crate::codec::{decode_request, decode_response};
use crate::extensions::*;
use crate::kp::protocol::{Message, Request};
use crate::messages::*;
use crate::sample::Writer;
use bytes::{BufMut, Bytes, BytesMut};

/// Replaces the count at `at` with the largest possible one.
fn inflated(message: &[u8], at: usize, flexible: bool) -> Vec<u8> {
    let mut out = message[..at].to_vec();
    if flexible {
        out.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x07]);
        out.extend_from_slice(&message[at + 1..]);
    } else {
        out.extend_from_slice(&i32::MAX.to_be_bytes());
        out.extend_from_slice(&message[at + 4..]);
    }
    out
}

fn agrees<R: Request>() {
    let schema = schema_of(R::KEY).unwrap_or_else(|| panic!("no schema for {}", R::KEY));
    for version in <R as Message>::VERSIONS.min..=<R as Message>::VERSIONS.max {
        for seed in 0..40 {
            let message = Writer::message(schema, version, seed);
            let body = message.out.freeze();
            let name = format!("API {} version {version} seed {seed}", R::KEY);
            assert_eq!(check(R::KEY, version, &body), Ok(body.len()), "{name}");
            match decode_request::<R>(body.clone(), version) {
                Ok((_, trailing)) => assert_eq!(trailing, 0, "{name}"),
                Err(error) => panic!("{name}: {error}"),
            }
            for truncated_len in 0..body.len() {
                assert!(check(R::KEY, version, &body[..truncated_len]).is_err(), "{name} cut {truncated_len}");
            }
            for &at in &message.counts {
                let hostile = inflated(&body, at, message.flexible);
                assert!(check(R::KEY, version, &hostile).is_err(), "{name} count at {at}");
            }
        }
    }
}

fn response_agrees<R: Request>() {
    let Some(schema) = response_schema_of(R::KEY) else {
        assert!(!layouts::KAFKA.iter().any(|request| request.api_key == R::KEY), "no schema for {}", R::KEY);
        return;
    };

    for version in <R as Message>::VERSIONS.min..=<R as Message>::VERSIONS.max {
        for seed in 0..10 {
            let message = Writer::message(schema, version, seed);
            let body = message.out.freeze();
            let name = format!("API {} version {version} seed {seed}", R::KEY);
            let decoded = decode_request::<R::Response>(body.clone(), version);
            assert_eq!(decoded.map(|(_, trailing)| trailing).map_err(|error| error.to_string()), Ok(0), "{name}");
            assert!(decode_response::<R>(body.clone(), version).is_ok(), "{name}");

            for &at in &message.counts {
                let hostile = inflated(&body, at, message.flexible);
                assert!(decode_response::<R>(hostile.into(), version).is_err(), "{name} count at {at}");
            }
        }
    }
}

macro_rules! requests {
    ($($request:ident),* $(,)?) => {
        #[test]
        fn schemas_match_kafka_protocol() {
            $(agrees::<$request>();)*
        }

        #[test]
        fn response_schemas_match_kafka_protocol() {
            response_agrees::<ProduceRequest>();
            $(response_agrees::<$request>();)*
        }

        /// `kafka-protocol` must decode every validated request without a panic.
        fn decode_any(api_key: i16, version: i16, body: Bytes) {
            $(if api_key == <$request as Request>::KEY {
                let _ = decode_request::<$request>(body.clone(), version);
            })*
        }

        const KEYS: &[i16] = &[$(<$request as Request>::KEY),*];
    };
}

include!("request_list.in");

proptest::proptest! {
    #[test]
    fn random_bytes_never_panic(
        body in proptest::collection::vec(proptest::num::u8::ANY, 0..120),
        version in 0i16..=18,
    ) {
        for &key in KEYS {
            if check(key, version, &body).is_ok() {
                decode_any(key, version, Bytes::from(body.clone()));
            }
        }
    }
}

#[test]
fn oversized_counts_are_rejected() {
    assert_eq!(check(3, 0, &[0x7f, 0xff, 0xff, 0xff, 0]), Err(WireError::LengthBeyondEnd(0x7fff_ffff)));
    assert!(matches!(check(3, 9, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0]), Err(WireError::LengthBeyondEnd(_))));
}

#[test]
fn element_count_is_limited() {
    let mut body = BytesMut::new();
    body.put_i32(MAX_ELEMENTS as i32 + 1);
    body.put_bytes(0, 2 * (MAX_ELEMENTS + 1));
    assert_eq!(check(3, 0, &body), Err(WireError::TooManyElements));
}

/// Found by fuzzing: the validator and `kafka-protocol` interpreted this marker differently.
#[test]
fn invalid_null_marker_is_rejected() {
    // DescribeTopicPartitions: no topics, a limit of 0, and a cursor.
    let body = [1, 0, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0];
    assert_eq!(check(75, 0, &body), Err(WireError::BadMarker(2)));
}
