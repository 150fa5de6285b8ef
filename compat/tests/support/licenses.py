"""What a package for Linux must say about the code in its program."""

from harness import ROOT

# Crates, the C code that some of them bundle, a NOTICE, and the C library.
LINKED = ["\ntokio 1.", "\nrustls 0.", "/zstd/LICENSE", "/liblz4/lib/LICENSE", "/LICENSE-BoringSSL", "Yann Collet"]
LINKED += ["\nobject_store 0.", "/NOTICE.txt", "\nglibc 2.", "GNU LESSER GENERAL PUBLIC LICENSE"]
# Crates for tests, for macros, for Kerberos and for Windows.
NOT_LINKED = ["\nrcgen ", "\nserde_derive ", "\nlibgssapi ", "\nwindows-sys "]


def assert_has_licenses(directory):
    for name in "LICENSE", "NOTICE":
        assert (directory / name).read_text() == (ROOT / name).read_text()
    assert "Rust Standard Library" in (directory / "RUST-LICENSES.html").read_text()
    text = (directory / "THIRD-PARTY-LICENSES.txt").read_text()
    assert [part for part in LINKED + NOT_LINKED if part in text] == LINKED
    assert text.count("/aws-lc/LICENSE\n") == 1
