"""Numbers as sort keys in DAX, which its clients call LexDecimal.

number   = 0x80 for zero, else exponent · digits · end mark, with all bits inverted if it is negative
exponent = of 0.DIGITS: a byte, 0xC0 more than it; or 0x81 (negative) or 0xFE, and a u32, 2^31 more than it
digits   = groups of three, filled up with zeros; each is 10 bits, 12 more than its value
end mark = 10 bits: the digits in the last group, less one. Zero bits fill the last byte.
"""

from decimal import Decimal
from typing import Final

from services.dax.wire.cbor import Malformed

_ZERO: Final = b"\x80"
_LONG_EXPONENTS: Final = (0xFE, 0x81)
_BIAS: Final = 12
_BYTES_MAX: Final = 128
"""The longest encoded number that is decoded. DynamoDB's 38 digits take under 25 bytes; this bounds the work."""


def encode_sort_number(text: str) -> bytes:
    """Return the bytes of a number in normal form."""
    number = Decimal(text)
    if not number:
        return _ZERO
    digits, exponent = text.replace(".", "").strip("-0"), number.adjusted() + 1
    if len(text.lstrip("-")) <= 38 and "." not in text:
        digits = text.lstrip("-")  # so that clients print 100, not 1E+2
    if -0x3E <= exponent < 0x3E:
        bits = f"{exponent + 0xC0:08b}"
    else:
        bits = f"{_LONG_EXPONENTS[exponent < 0]:08b}{exponent + (1 << 31):032b}"
    for at in range(0, len(digits), 3):
        bits += f"{int(digits[at : at + 3].ljust(3, '0')) + _BIAS:010b}"
    bits += f"{(len(digits) - 1) % 3:010b}"
    value = int(bits, 2) ^ ((1 << len(bits)) - 1 if number < 0 else 0)
    return (value << -len(bits) % 8).to_bytes((len(bits) + 7) // 8)


def decode_sort_number(data: bytes) -> str:
    """Return a number's text, which is not in normal form. Raises `Malformed`."""
    if data in (_ZERO, b"\x7f"):
        return "0"
    if not 0 < len(data) <= _BYTES_MAX:
        raise Malformed("a sort key is no number")
    sign = "-" if data < _ZERO else ""
    data = bytes(byte ^ 0xFF for byte in data) if sign else data
    is_long = data[0] in _LONG_EXPONENTS
    exponent = int.from_bytes(data[1:5]) - (1 << 31) if is_long else data[0] - 0xC0
    bits, digits = "".join(f"{byte:08b}" for byte in data[5 if is_long else 1 :]), ""
    for at in range(0, len(bits) - 9, 10):
        group = int(bits[at : at + 10], 2)
        if _BIAS <= group < 1000 + _BIAS:
            digits += f"{group - _BIAS:03}"
        elif digits and group <= 2 and len(bits) - at < 18:
            return f"{sign}0.{digits}E{exponent}"
        elif digits or group not in (0, 1023):  # the Python client may begin with empty groups
            break
    raise Malformed("a sort key is no number")
