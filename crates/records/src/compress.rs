//! Kafka's compression codecs. Decompression works as a stream, so that the caller can limit the memory.
//!
//! The records of a batch are compressed together, and the header stays plain. Clients in all languages must be able to
//! read the result, so the framing matters: snappy is written in the Xerial format, and LZ4 in frames with independent
//! blocks.

use std::io;
use std::io::{Read, Write};

/// Codec from `compression.type` or from the attributes of a batch. The order of the variants gives Kafka's ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// A codec with its level. Codecs without levels ignore it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    /// `None` means the codec's default.
    pub level: Option<i32>,
}

impl Compression {
    pub const NONE: Compression = Compression {
        codec: Codec::None,
        level: None,
    };

    pub fn of(codec: Codec) -> Compression {
        Compression { codec, level: None }
    }

    /// Relative cost of compression: how many bytes can be decompressed in the time that compressing one byte takes in
    /// the worst case.
    pub fn cost(self) -> u64 {
        match (self.codec, self.level) {
            (Codec::None | Codec::Snappy, _) | (Codec::Lz4, None | Some(9)) => 1,
            (Codec::Zstd, None | Some(..=3)) => 4,
            (Codec::Gzip | Codec::Lz4, _) | (Codec::Zstd, Some(..=9)) => 16,
            (Codec::Zstd, Some(..=15)) => 64,
            (Codec::Zstd, Some(_)) => 256,
        }
    }
}

impl Codec {
    /// The codec for the lowest three bits of a batch's attributes. `None` for an unknown id.
    pub fn from_id(id: i16) -> Option<Codec> {
        match id {
            0 => Some(Codec::None),
            1 => Some(Codec::Gzip),
            2 => Some(Codec::Snappy),
            3 => Some(Codec::Lz4),
            4 => Some(Codec::Zstd),
            _ => None,
        }
    }

    pub fn id(self) -> i16 {
        self as i16
    }

    /// Name of the codec in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }
}

/// Returns a reader that decompresses `bytes` piece by piece.
pub(crate) fn decompressor(codec: Codec, bytes: &[u8]) -> io::Result<Box<dyn Read + '_>> {
    Ok(match codec {
        Codec::None => Box::new(bytes),
        Codec::Gzip => Box::new(flate2::read::MultiGzDecoder::new(bytes)),
        Codec::Snappy => Box::new(SnappyReader::new(bytes)),
        Codec::Lz4 => Box::new(Lz4Reader(Some(lz4::Decoder::new(bytes)?))),
        Codec::Zstd => Box::new(zstd::stream::read::Decoder::with_buffer(bytes)?),
    })
}

/// Whether Java clients can read this LZ4 frame. They need independent blocks and no dictionary. Any other frame
/// would block all Java consumers of the partition.
pub(crate) fn suits_java(lz4_frame: &[u8]) -> bool {
    // Two bits for the version, one for independent blocks, and the last two for a reserved bit and a dictionary.
    const CHECKED: u8 = 0b1110_0011;
    let flags = lz4_frame.get(4).copied().unwrap_or_default();
    flags & CHECKED == 0b0110_0000
}

/// Whether an LZ4 frame has data after an empty block. Java clients take such a block for the end, and get no further.
pub(crate) fn has_data_after_empty_block(lz4_frame: &[u8]) -> bool {
    const HAS_CONTENT_SIZE: u8 = 1 << 3;
    const HAS_BLOCK_CHECKSUMS: u8 = 1 << 4;
    const IS_UNCOMPRESSED: u32 = 1 << 31;
    let flags = lz4_frame.get(4).copied().unwrap_or_default();
    let header = if flags & HAS_CONTENT_SIZE == 0 { 7 } else { 15 };
    let checksum = if flags & HAS_BLOCK_CHECKSUMS == 0 { 0 } else { 4 };
    let mut blocks = lz4_frame.get(header..).unwrap_or_default();
    let mut was_empty = false;
    while let Some((size, rest)) = blocks.split_first_chunk::<4>()
        && let size @ 1.. = u32::from_le_bytes(*size)
    {
        // A compressed block of one byte has no data either.
        let is_empty = size == IS_UNCOMPRESSED || size == 1;
        if was_empty && !is_empty {
            return true;
        }
        was_empty = is_empty;
        blocks = rest
            .get((size & !IS_UNCOMPRESSED) as usize + checksum..)
            .unwrap_or_default();
    }
    false
}

/// Decompresses into memory, but never more than `limit` bytes.
pub fn decompress(codec: Codec, bytes: &[u8], limit: usize) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    decompressor(codec, bytes)?
        // One byte more than allowed shows whether the data goes on.
        .take(limit as u64 + 1)
        .read_to_end(&mut out)?;
    if out.len() > limit {
        let message = "the batch is larger than allowed when decompressed";
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(out)
}

/// How many bytes are certain to fit into `limit` after compression, which makes random data a little larger.
pub fn room_before_compression(limit: usize) -> usize {
    (limit - limit / 128).saturating_sub(64)
}

/// Compresses data that is completely in memory. `Packer` does it piece by piece.
pub fn compress(compression: Compression, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut packer = Packer::new(compression)?;
    packer.write_all(bytes)?;
    packer.finish()
}

/// Compresses everything that is written to it. Only the compressed data is kept in memory.
pub enum Packer {
    Plain(Vec<u8>),
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Snappy(Box<Xerial>),
    Lz4(lz4::Encoder<Vec<u8>>),
    Zstd(Box<Zstd>),
}

impl Packer {
    pub fn new(compression: Compression) -> io::Result<Packer> {
        Ok(match compression.codec {
            Codec::None => Packer::Plain(Vec::new()),
            Codec::Gzip => {
                let level = compression
                    .level
                    .and_then(|level| u32::try_from(level).ok())
                    .filter(|level| *level <= 9);
                let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
                Packer::Gzip(flate2::write::GzEncoder::new(Vec::new(), level))
            }
            Codec::Snappy => Packer::Snappy(Box::new(Xerial::new())),
            Codec::Lz4 => Packer::Lz4(
                lz4::EncoderBuilder::new()
                    .level(lz4_level(compression.level))
                    .block_size(lz4::BlockSize::Max64KB)
                    .block_mode(lz4::BlockMode::Independent)
                    .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                    .checksum(lz4::ContentChecksum::NoChecksum)
                    .build(Vec::new())?,
            ),
            Codec::Zstd => Packer::Zstd(Box::new(Zstd::new(compression.level.unwrap_or(3)))),
        })
    }

    /// Size of the output so far. Data that is still buffered may follow.
    pub fn size(&self) -> usize {
        match self {
            Packer::Plain(bytes) => bytes.len(),
            Packer::Gzip(encoder) => encoder.get_ref().len(),
            Packer::Snappy(encoder) => encoder.out.len(),
            Packer::Lz4(encoder) => encoder.writer().len(),
            Packer::Zstd(encoder) => encoder.size(),
        }
    }

    /// Ends the compressed stream and returns all of it.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Packer::Plain(bytes) => Ok(bytes),
            Packer::Gzip(encoder) => encoder.finish(),
            Packer::Snappy(encoder) => encoder.finish(),
            Packer::Lz4(encoder) => {
                let (packed, finished) = encoder.finish();
                finished.map(|()| packed)
            }
            Packer::Zstd(encoder) => encoder.finish(),
        }
    }
}

impl Write for Packer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Packer::Plain(plain) => plain.write(bytes),
            Packer::Gzip(encoder) => encoder.write(bytes),
            Packer::Snappy(encoder) => encoder.write(bytes),
            Packer::Lz4(encoder) => encoder.write(bytes),
            Packer::Zstd(encoder) => encoder.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Compresses with zstd. The library allocates tables for the largest possible input: at level 22 this takes a second
/// and 700 MB, even if the input is small. So the first part of the input is buffered, and a small input can be
/// compressed with its exact size.
pub enum Zstd {
    /// All input so far fits into `ZSTD_HELD`, and nothing has been compressed yet.
    Held {
        level: i32,
        plain: Vec<u8>,
    },
    Streaming(zstd::Encoder<'static, Vec<u8>>),
}

/// Size of the buffered input.
const ZSTD_HELD: usize = 1 << 20;
/// From this level on, zstd would use windows above 8 MiB, for which some consumers do not have enough memory.
const FIRST_ZSTD_LEVEL_WITH_LARGE_WINDOWS: i32 = 20;
/// 2^23 bytes are 8 MiB.
const MAX_ZSTD_WINDOW_LOG: u32 = 23;

impl Zstd {
    fn new(level: i32) -> Zstd {
        let plain = Vec::new();
        Zstd::Held { level, plain }
    }

    fn size(&self) -> usize {
        match self {
            Zstd::Held { .. } => 0,
            Zstd::Streaming(encoder) => encoder.get_ref().len(),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Zstd::Streaming(encoder) => encoder.write(bytes),
            Zstd::Held { plain, .. } if plain.len() + bytes.len() <= ZSTD_HELD => plain.write(bytes),
            Zstd::Held { level, plain } => {
                let mut encoder = zstd::Encoder::new(Vec::new(), *level)?;
                if *level >= FIRST_ZSTD_LEVEL_WITH_LARGE_WINDOWS {
                    encoder.window_log(MAX_ZSTD_WINDOW_LOG)?;
                }
                encoder.write_all(plain)?;
                let written = encoder.write(bytes)?;
                *self = Zstd::Streaming(encoder);
                Ok(written)
            }
        }
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Zstd::Held { level, plain } => zstd::bulk::compress(&plain, level),
            Zstd::Streaming(encoder) => encoder.finish(),
        }
    }
}

/// Converts Kafka's compression level to one of the library. Kafka's default, 9, means the fast algorithm. All other
/// levels mean the slower, more thorough one, which the library uses from level 2 on.
fn lz4_level(level: Option<i32>) -> u32 {
    match level.and_then(|level| u32::try_from(level).ok()) {
        None | Some(9) => 0,
        Some(level) => level.max(2),
    }
}

/// Reports an error if an LZ4 frame is incomplete. The library would treat it as complete.
struct Lz4Reader<'a>(Option<lz4::Decoder<&'a [u8]>>);

impl Read for Lz4Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(decoder) = &mut self.0 else {
            return Ok(0);
        };
        let read = decoder.read(out)?;
        if read == 0
            && !out.is_empty()
            && let Some((_, Err(_))) = self.0.take().map(lz4::Decoder::finish)
        {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(read)
    }
}

/// The frame format of the library snappy-java (Xerial). Java clients put it around raw snappy blocks.
const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Bytes of input in each block.
const XERIAL_BLOCK: usize = 32 * 1024;
/// The magic and two 4-byte version numbers. Blocks follow, each with its length in front.
const XERIAL_HEADER: usize = 16;
/// Upper bound for the compression ratio of a snappy block. A block states its own size, so without this bound a few
/// bytes could make the broker allocate gigabytes.
const SNAPPY_MAX_RATIO: usize = 64;

/// Compresses to the Xerial format.
pub struct Xerial {
    encoder: snap::raw::Encoder,
    /// Input that has not been compressed yet.
    block: Vec<u8>,
    out: Vec<u8>,
}

impl Xerial {
    fn new() -> Xerial {
        let mut out = XERIAL_MAGIC.to_vec();
        out.extend_from_slice(&1i32.to_be_bytes());
        out.extend_from_slice(&1i32.to_be_bytes());
        Xerial {
            encoder: snap::raw::Encoder::new(),
            block: Vec::new(),
            out,
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(XERIAL_BLOCK - self.block.len());
        self.block.extend_from_slice(bytes.get(..taken).unwrap_or_default());
        if self.block.len() == XERIAL_BLOCK {
            self.close_block()?;
        }
        Ok(taken)
    }

    fn close_block(&mut self) -> io::Result<()> {
        let packed = self.encoder.compress_vec(&self.block).map_err(io::Error::other)?;
        self.block.clear();
        self.out.extend_from_slice(&(packed.len() as i32).to_be_bytes());
        self.out.extend_from_slice(&packed);
        Ok(())
    }

    fn finish(mut self) -> io::Result<Vec<u8>> {
        if !self.block.is_empty() {
            self.close_block()?;
        }
        Ok(self.out)
    }
}

/// Decompresses both formats that clients send: Xerial frames, and a single raw block.
struct SnappyReader<'a> {
    rest: &'a [u8],
    /// Whether the input has the Xerial format.
    framed: bool,
    /// The current block after decompression. The bytes before `position` have been read.
    block: Vec<u8>,
    position: usize,
}

impl<'a> SnappyReader<'a> {
    fn new(bytes: &'a [u8]) -> SnappyReader<'a> {
        let framed = bytes.starts_with(&XERIAL_MAGIC);
        let rest = if framed {
            bytes.get(XERIAL_HEADER..).unwrap_or_default()
        } else {
            bytes
        };
        SnappyReader {
            rest,
            framed,
            block: Vec::new(),
            position: 0,
        }
    }

    fn next_packed(&mut self) -> io::Result<&'a [u8]> {
        if !self.framed {
            return Ok(std::mem::take(&mut self.rest));
        }
        let broken = || io::Error::new(io::ErrorKind::InvalidData, "broken snappy frame");
        let (length, rest) = self.rest.split_first_chunk::<4>().ok_or_else(broken)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| broken())?;
        let (packed, rest) = rest.split_at_checked(length).ok_or_else(broken)?;
        self.rest = rest;
        Ok(packed)
    }

    fn refill(&mut self) -> io::Result<()> {
        let packed = self.next_packed()?;
        let length = snap::raw::decompress_len(packed).map_err(io::Error::other)?;
        if length > packed.len().saturating_mul(SNAPPY_MAX_RATIO) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "snappy block declares an impossible size",
            ));
        }
        self.block.resize(length, 0);
        self.position = 0;
        snap::raw::Decoder::new()
            .decompress(packed, &mut self.block)
            .map_err(io::Error::other)?;
        Ok(())
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.position == self.block.len() {
            if self.rest.is_empty() {
                return Ok(0);
            }
            self.refill()?;
        }
        let ready = self.block.get(self.position..).unwrap_or_default();
        let count = ready.len().min(out.len());
        out[..count].copy_from_slice(&ready[..count]);
        self.position += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    #[test]
    fn no_codec_makes_random_data_outgrow_the_room_that_is_left_for_it() {
        let noise = |index: usize| std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), index) as u8;
        for limit in [100, 5_000, 200_000] {
            let plain: Vec<u8> = (0..room_before_compression(limit)).map(noise).collect();
            for codec in ALL {
                let packed = compress(Compression::of(codec), &plain).unwrap();
                assert!(packed.len() <= limit, "{codec:?} {limit}");
            }
        }
    }

    #[test]
    fn every_codec_reads_what_it_wrote() {
        for codec in ALL {
            for size in [0, 1, 5_000, 200_000] {
                let plain: Vec<u8> = (0..size).map(|index: u32| (index / 7) as u8).collect();
                let packed = compress(Compression::of(codec), &plain).unwrap();
                assert_eq!(
                    decompress(codec, &packed, plain.len()).unwrap(),
                    plain,
                    "{codec:?} {size}"
                );
            }
        }
    }

    #[test]
    fn the_zstd_window_fits_the_size_of_the_data() {
        let compression = Compression {
            codec: Codec::Zstd,
            level: Some(22),
        };
        for (size, largest_window) in [(170, 1 << 10), (100_000, 1 << 17), (3 << 20, 1 << 23)] {
            let plain: Vec<u8> = (0..size).map(|index: u32| (index / 7) as u8).collect();
            let packed = compress(compression, &plain).unwrap();
            assert_eq!(decompress(Codec::Zstd, &packed, plain.len()).unwrap(), plain, "{size}");
            assert!(window(&packed) <= largest_window, "{size}: {}", window(&packed));
        }
    }

    /// The window size in the header of a zstd frame. A frame with a single segment has the size of its content there.
    fn window(frame: &[u8]) -> u64 {
        let descriptor = frame[4];
        if descriptor & 0x20 == 0 {
            let exponent = frame[5] >> 3;
            let mantissa = u64::from(frame[5] & 7);
            return (1 << (10 + exponent)) / 8 * (8 + mantissa);
        }
        match descriptor >> 6 {
            0 => u64::from(frame[5]),
            1 => u64::from(u16::from_le_bytes([frame[5], frame[6]])) + 256,
            _ => u64::from(u32::from_le_bytes([frame[5], frame[6], frame[7], frame[8]])),
        }
    }

    #[test]
    fn lz4_frames_have_the_same_header_as_in_kafka() {
        let packed = compress(Compression::of(Codec::Lz4), b"hello").unwrap();
        assert_eq!(&packed[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
    }

    #[test]
    fn lz4_frames_with_a_content_size_can_be_read() {
        let mut encoder = lz4::EncoderBuilder::new().content_size(5).build(Vec::new()).unwrap();
        encoder.write_all(b"hello").unwrap();
        assert_eq!(decompress(Codec::Lz4, &encoder.finish().0, 5).unwrap(), b"hello");
    }

    #[test]
    fn java_clients_cannot_read_lz4_frames_with_linked_blocks() {
        for (mode, suits) in [(lz4::BlockMode::Independent, true), (lz4::BlockMode::Linked, false)] {
            let mut encoder = lz4::EncoderBuilder::new().block_mode(mode).build(Vec::new()).unwrap();
            encoder.write_all(&[7; 200_000]).unwrap();
            assert_eq!(suits_java(&encoder.finish().0), suits);
        }
    }

    #[test]
    fn an_empty_lz4_block_is_allowed_only_at_the_end() {
        let header = &[4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82][..];
        let end = &[0; 4][..];
        let data = &[2, 0, 0, 0x80, 7, 7][..];
        for empty in [&[0, 0, 0, 0x80][..], &[1, 0, 0, 0, 0]] {
            assert!(has_data_after_empty_block(&[header, data, empty, data, end].concat()));
            assert!(!has_data_after_empty_block(&[header, data, data, empty, end].concat()));
        }
        let default = compress(Compression::of(Codec::Lz4), &[7; 200_000]).unwrap();
        assert!(!has_data_after_empty_block(&default));
    }

    #[test]
    fn truncated_compressed_data_is_an_error() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let packed = compress(Compression::of(codec), &[7; 100_000]).unwrap();
            for missing in [1, 4, 5] {
                let cut = &packed[..packed.len() - missing];
                assert!(decompress(codec, cut, 1 << 20).is_err(), "{codec:?} {missing}");
            }
        }
    }

    #[test]
    fn lz4_compression_levels_work_as_in_kafka() {
        let plain: Vec<u8> = (0..60_000u32)
            .flat_map(|index| (index * index % 9973).to_string().into_bytes())
            .collect();
        let size = |level: i32| {
            let compression = Compression {
                codec: Codec::Lz4,
                level: Some(level),
            };
            let packed = compress(compression, &plain).unwrap();
            assert_eq!(decompress(Codec::Lz4, &packed, plain.len()).unwrap(), plain, "{level}");
            packed.len()
        };
        assert_eq!(size(9), compress(Compression::of(Codec::Lz4), &plain).unwrap().len());
        assert!(size(1) < size(9), "the default level is the fast one");
        assert!(size(17) < size(3) && size(3) <= size(1));
    }

    #[test]
    fn snappy_data_without_framing_can_be_read() {
        let raw = snap::raw::Encoder::new().compress_vec(b"hello hello hello").unwrap();
        assert_eq!(decompress(Codec::Snappy, &raw, 100).unwrap(), b"hello hello hello");
    }

    #[test]
    fn nothing_is_decompressed_beyond_the_limit() {
        let plain = vec![0; 1_000_000];
        for codec in ALL {
            let packed = compress(Compression::of(codec), &plain).unwrap();
            assert!(decompress(codec, &packed, 999_999).is_err(), "{codec:?}");
        }
    }

    #[test]
    fn decompressing_invalid_data_fails_without_a_panic() {
        let noise: Vec<u8> = (0..500u32).map(|index| (index * 7919 % 251) as u8).collect();
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert!(decompress(codec, &noise, 1 << 20).is_err(), "{codec:?}");
        }
    }
}
