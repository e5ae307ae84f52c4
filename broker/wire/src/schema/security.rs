//! Request schemas for ACLs, delegation tokens and SCRAM credentials.

use super::{LAST, Schema, array, bytes, fixed, string};

#[rustfmt::skip]
pub(super) static SCHEMAS: &[Schema] = &[
    Schema { // DescribeAcls
        api_key: 29,
        flexible_from: 2,
        fields: &[
            fixed(1, 0, LAST), // resource_type_filter
            string(0, LAST), // resource_name_filter
            fixed(1, 0, LAST), // pattern_type_filter
            string(0, LAST), // principal_filter
            string(0, LAST), // host_filter
            fixed(1, 0, LAST), // operation
            fixed(1, 0, LAST), // permission_type
        ],
    },
    Schema { // CreateAcls
        api_key: 30,
        flexible_from: 2,
        fields: &[
            // creations
            array(0, LAST, &[
                fixed(1, 0, LAST), // resource_type
                string(0, LAST), // resource_name
                fixed(1, 0, LAST), // resource_pattern_type
                string(0, LAST), // principal
                string(0, LAST), // host
                fixed(1, 0, LAST), // operation
                fixed(1, 0, LAST), // permission_type
            ]),
        ],
    },
    Schema { // DeleteAcls
        api_key: 31,
        flexible_from: 2,
        fields: &[
            // filters
            array(0, LAST, &[
                fixed(1, 0, LAST), // resource_type_filter
                string(0, LAST), // resource_name_filter
                fixed(1, 0, LAST), // pattern_type_filter
                string(0, LAST), // principal_filter
                string(0, LAST), // host_filter
                fixed(1, 0, LAST), // operation
                fixed(1, 0, LAST), // permission_type
            ]),
        ],
    },
    Schema { // CreateDelegationToken
        api_key: 38,
        flexible_from: 2,
        fields: &[
            string(3, LAST), // owner_principal_type
            string(3, LAST), // owner_principal_name
            // renewers
            array(0, LAST, &[
                string(0, LAST), // principal_type
                string(0, LAST), // principal_name
            ]),
            fixed(8, 0, LAST), // max_lifetime_ms
        ],
    },
    Schema { // RenewDelegationToken
        api_key: 39,
        flexible_from: 2,
        fields: &[
            bytes(0, LAST), // hmac
            fixed(8, 0, LAST), // renew_period_ms
        ],
    },
    Schema { // ExpireDelegationToken
        api_key: 40,
        flexible_from: 2,
        fields: &[
            bytes(0, LAST), // hmac
            fixed(8, 0, LAST), // expiry_time_period_ms
        ],
    },
    Schema { // DescribeDelegationToken
        api_key: 41,
        flexible_from: 2,
        fields: &[
            // owners
            array(0, LAST, &[
                string(0, LAST), // principal_type
                string(0, LAST), // principal_name
            ]),
        ],
    },
    Schema { // DescribeUserScramCredentials
        api_key: 50,
        flexible_from: 0,
        fields: &[
            // users
            array(0, LAST, &[
                string(0, LAST), // name
            ]),
        ],
    },
    Schema { // AlterUserScramCredentials
        api_key: 51,
        flexible_from: 0,
        fields: &[
            // deletions
            array(0, LAST, &[
                string(0, LAST), // name
                fixed(1, 0, LAST), // mechanism
            ]),
            // upsertions
            array(0, LAST, &[
                string(0, LAST), // name
                fixed(1, 0, LAST), // mechanism
                fixed(4, 0, LAST), // iterations
                bytes(0, LAST), // salt
                bytes(0, LAST), // salted_password
            ]),
        ],
    },
];
