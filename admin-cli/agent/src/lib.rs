//! Tails files into streams, delivery streams and topics. See `README.md`.
