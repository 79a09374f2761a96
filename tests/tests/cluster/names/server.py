"""A name server at 127.0.0.53 that reads the addresses of NAME from the file zone/NAME, and a silent one at 127.0.0.54."""

import pathlib
import socket
import struct

silent = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
silent.bind(("127.0.0.54", 53))
working = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
working.bind(("127.0.0.53", 53))
while True:
    packet, sender = working.recvfrom(1500)
    labels, at = [], 12
    while length := packet[at]:
        labels.append(packet[at + 1 : at + 1 + length].decode())
        at += 1 + length
    file = pathlib.Path("zone", ".".join(labels))
    wants_ipv4 = packet[at + 1 : at + 3] == b"\0\1"
    addresses = file.read_text().split() if wants_ipv4 and file.exists() else []
    flags = 0x8180 if file.exists() else 0x8183
    answer = packet[:2] + struct.pack("!5H", flags, 1, len(addresses), 0, 0) + packet[12 : at + 5]
    for address in addresses:
        answer += struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
    working.sendto(answer, sender)
