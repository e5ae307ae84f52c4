//! Request schemas for producer ids and transactions.

use super::{LAST, Schema, array, fixed, items, string, strings};

#[rustfmt::skip]
pub(super) static SCHEMAS: &[Schema] = &[
    Schema { // AddPartitionsToTxn
        api_key: 24,
        flexible_from: 3,
        fields: &[
            // transactions
            array(4, LAST, &[
                string(4, LAST), // transactional_id
                fixed(8, 4, LAST), // producer_id
                fixed(2, 4, LAST), // producer_epoch
                fixed(1, 4, LAST), // verify_only
                // topics
                array(4, LAST, &[
                    string(0, LAST), // name
                    items(4, 0, LAST), // partitions
                ]),
            ]),
            string(0, 3), // v3_and_below_transactional_id
            fixed(8, 0, 3), // v3_and_below_producer_id
            fixed(2, 0, 3), // v3_and_below_producer_epoch
            // v3_and_below_topics
            array(0, 3, &[
                string(0, LAST), // name
                items(4, 0, LAST), // partitions
            ]),
        ],
    },
    Schema { // AddOffsetsToTxn
        api_key: 25,
        flexible_from: 3,
        fields: &[
            string(0, LAST), // transactional_id
            fixed(8, 0, LAST), // producer_id
            fixed(2, 0, LAST), // producer_epoch
            string(0, LAST), // group_id
        ],
    },
    Schema { // EndTxn
        api_key: 26,
        flexible_from: 3,
        fields: &[
            string(0, LAST), // transactional_id
            fixed(8, 0, LAST), // producer_id
            fixed(2, 0, LAST), // producer_epoch
            fixed(1, 0, LAST), // committed
        ],
    },
    Schema { // TxnOffsetCommit
        api_key: 28,
        flexible_from: 3,
        fields: &[
            string(0, LAST), // transactional_id
            string(0, LAST), // group_id
            fixed(8, 0, LAST), // producer_id
            fixed(2, 0, LAST), // producer_epoch
            fixed(4, 3, LAST), // generation_id
            string(3, LAST), // member_id
            string(3, LAST), // group_instance_id
            // topics
            array(0, LAST, &[
                string(0, LAST), // name
                // partitions
                array(0, LAST, &[
                    fixed(4, 0, LAST), // partition_index
                    fixed(8, 0, LAST), // committed_offset
                    fixed(4, 2, LAST), // committed_leader_epoch
                    string(0, LAST), // committed_metadata
                ]),
            ]),
        ],
    },
    Schema { // DescribeTransactions
        api_key: 65,
        flexible_from: 0,
        fields: &[
            strings(0, LAST), // transactional_ids
        ],
    },
    Schema { // ListTransactions
        api_key: 66,
        flexible_from: 0,
        fields: &[
            strings(0, LAST), // state_filters
            items(8, 0, LAST), // producer_id_filters
            fixed(8, 1, LAST), // duration_filter
            string(2, LAST), // transactional_id_pattern
        ],
    },
];
