//! What the AWS APIs share: transports, encodings, authentication, errors and paging. See `README.md`.
