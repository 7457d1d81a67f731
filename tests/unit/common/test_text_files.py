import pytest

from odradek.common import text_files


@pytest.mark.parametrize(
    ("encoding", "mark"),
    [("utf-8", ""), ("utf-8", "\ufeff"), ("utf-16-le", "\ufeff"), ("utf-16-be", "\ufeff")],
)
def test_a_mark_tells_the_encoding(encoding, mark):
    for text in ("", "a", "ä€\U0001f511\r\n# b\n"):
        assert text_files.checked(text_files.decode((mark + text).encode(encoding))) == text


@pytest.mark.parametrize("data", [b"a\nhunter\xe4", "a\nhunter".encode("utf-16")[:-1], b"ab\nhunter\0"])
def test_other_bytes_are_not_guessed(data):
    with pytest.raises(text_files.EncodingError, match=r"^line 2 is not UTF-8: save the file as UTF-8$"):
        text_files.checked(text_files.decode(data))


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32", "utf-32-be"])
def test_a_password_in_another_form_of_unicode_is_refused(encoding):
    with pytest.raises(text_files.EncodingError, match="save the file as UTF-8"):
        text_files.secret(text_files.decode("hunter".encode(encoding)))


def test_a_second_mark_does_not_become_part_of_a_password():
    with pytest.raises(text_files.EncodingError):
        text_files.secret(text_files.decode("\ufeffhunter".encode("utf-8-sig")))


def test_a_file_has_a_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(text_files, "FILE_BYTES_MAX", 3)
    (tmp_path / "large").write_text("abcd")
    with pytest.raises(OSError, match=r"more than 3 bytes.*large"):
        text_files.read(tmp_path / "large")


def test_a_secret_keeps_its_spaces_and_loses_the_blank_lines_behind_it():
    assert [text_files.secret(text) for text in (" a \r\n \n", "a\nb\n", "a")] == [" a ", "a\nb", "a"]
