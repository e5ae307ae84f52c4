//! Amazon Data Firehose: delivery streams and their destinations. See `README.md`.
