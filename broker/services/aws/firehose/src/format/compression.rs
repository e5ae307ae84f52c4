//! The values of `CompressionFormat`.

use std::io::{self, Cursor, Write};

use flate2::write::GzEncoder;
use millrace_aws_model::firehose::CompressionFormat;
use zip::write::SimpleFileOptions;

/// Below the 256 KiB buffer of Hadoop's decompressor.
const HADOOP_BLOCK_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    None,
    Gzip,
    Zip,
    /// The stream format of snappy-java, as on AWS.
    Snappy,
    HadoopSnappy,
}

impl Compression {
    pub fn of(format: CompressionFormat) -> Compression {
        match format {
            CompressionFormat::Gzip => Compression::Gzip,
            CompressionFormat::Zip => Compression::Zip,
            CompressionFormat::Snappy => Compression::Snappy,
            CompressionFormat::HadoopSnappy => Compression::HadoopSnappy,
            CompressionFormat::Uncompressed => Compression::None,
        }
    }

    pub fn extension(self) -> &'static str {
        match self {
            Compression::None => "",
            Compression::Gzip => ".gz",
            Compression::Zip => ".zip",
            Compression::Snappy | Compression::HadoopSnappy => ".snappy",
        }
    }

    pub fn content_encoding(self) -> Option<&'static str> {
        match self {
            Compression::None => None,
            Compression::Gzip => Some("gzip"),
            Compression::Zip => Some("zip"),
            Compression::Snappy => Some("snappy-java"),
            Compression::HadoopSnappy => Some("hadoop-snappy"),
        }
    }

    /// `entry` names the only file of a ZIP archive.
    pub fn compress(self, data: Vec<u8>, entry: &str) -> io::Result<Vec<u8>> {
        match self {
            Compression::None => Ok(data),
            Compression::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
                encoder.write_all(&data)?;
                encoder.finish()
            }
            Compression::Zip => {
                let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
                let options = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Deflated);
                archive.start_file(entry, options)?;
                archive.write_all(&data)?;
                Ok(archive.finish()?.into_inner())
            }
            Compression::Snappy => {
                millrace_records::compression::compress(millrace_records::Compression::Snappy, &data)
            }
            Compression::HadoopSnappy => {
                // Each block: uncompressed length, compressed length (both u32, big-endian), raw Snappy.
                let mut out = Vec::new();
                let mut encoder = snap::raw::Encoder::new();
                for block in data.chunks(HADOOP_BLOCK_BYTES) {
                    let compressed = encoder.compress_vec(block)?;
                    out.extend([block.len(), compressed.len()].map(|length| (length as u32).to_be_bytes()).concat());
                    out.extend(compressed);
                }
                Ok(out)
            }
        }
    }
}
