//! Former paths and signatures.

macro_rules! former_bucket_methods {
    () => {
        #[doc(hidden)]
        fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), BucketError>> {
            Box::pin(self.put_object(name, parts).err_into())
        }

        #[doc(hidden)]
        fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, BucketError>> {
            Box::pin(self.create_object(name, bytes).err_into())
        }

        #[doc(hidden)]
        fn get<'a>(
            &'a self,
            name: &'a str,
            range: Option<Range<u64>>,
        ) -> BoxFuture<'a, Result<Option<Bytes>, BucketError>> {
            Box::pin(self.get_object(name, range).err_into())
        }

        #[doc(hidden)]
        fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>> {
            Box::pin(self.list_objects(folder).err_into())
        }

        #[doc(hidden)]
        fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), BucketError>> {
            Box::pin(self.delete_objects(names).err_into())
        }
    };
}

pub(crate) mod in_takeover {
    use millrace_metadata::Image;
    use millrace_metadata::tiering::{BucketClaim, TieringCommand};

    use crate::bucket::Bucket;
    use crate::error::TieringError;
    use crate::objects::Objects;
    use crate::settings::Settings;
    use crate::takeover::SILENT_INTERVALS;
    use crate::{claim, damage, snapshots};

    /// After an outage of the bucket, a running cluster writes a snapshot within this many upload intervals.
    pub const OBSERVED_INTERVALS: i64 = 4;

    /// The same instant on two clocks.
    #[derive(Debug, Clone, Copy)]
    pub struct Now {
        pub wall_ms: i64,
        pub monotonic_ms: i64,
    }

    #[derive(Debug, Clone, Copy, Default)]
    pub struct Takeover {
        /// Since when every check has found the bucket reachable and unused, in monotonic ms.
        silent_since_ms: Option<i64>,
    }

    impl Takeover {
        /// Returns the command that replaces the rolled back `claim` of `image`, or why that is not allowed now.
        pub async fn check(
            &mut self,
            objects: &Objects,
            image: &Image,
            claim: BucketClaim,
            settings: &Settings,
            now: Now,
        ) -> Result<TieringCommand, TieringError> {
            let silent_since_ms = self.silent_since_ms.take().unwrap_or(now.monotonic_ms);
            let newest = claim::newest_incarnation(&*objects.bucket).await?;

            // A cluster that has given up its tiered topics may start over under another prefix.
            if newest.is_some() || image.tiering().has_topics() {
                let is_unwritten =
                    claim.generation.number == 0 && newest.is_none_or(|newest| newest < claim.generation.incarnation);
                if !is_unwritten {
                    claim::check_token(&*objects.bucket, claim).await?;
                }
                check_snapshots(&*objects.bucket, claim, settings, now.wall_ms).await?;
            }

            self.silent_since_ms = Some(silent_since_ms);
            if now.monotonic_ms - silent_since_ms < OBSERVED_INTERVALS * settings.upload_interval_ms {
                return Err(TieringError::AwaitsTakeover);
            }

            if !damage::audit(objects, image).await?.is_empty() {
                return Err(TieringError::Outdated);
            }
            Ok(TieringCommand::Reclaim {
                incarnation: newest.map_or(claim.generation.incarnation, |newest| newest + 1),
            })
        }
    }

    /// Fails if the bucket is too far ahead of the claim, or if another copy of the cluster still writes to it.
    async fn check_snapshots(
        bucket: &dyn Bucket,
        claim: BucketClaim,
        settings: &Settings,
        now_ms: i64,
    ) -> Result<(), TieringError> {
        let newest = snapshots::list(bucket).await?.into_iter().max_by_key(|snapshot| snapshot.time_ms);
        let Some(newest) = newest else { return Ok(()) };

        // Brokers that have lost their controllers keep writing snapshots of the same metadata.
        if newest.time_ms - claim.opened_ms > settings.period_ms() + settings.generation_ms()
            && snapshots::read(bucket, newest).await?.generation.oldest_open() > claim.generation
        {
            return Err(TieringError::Outdated);
        }

        if now_ms - newest.time_ms < SILENT_INTERVALS * settings.upload_interval_ms {
            return Err(TieringError::AwaitsTakeover);
        }
        Ok(())
    }
}
