// Package releasetest creates small files that the server accepts as agent binaries.
package releasetest

import (
	"debug/elf"
	"encoding/binary"
)

// Binary returns a Linux executable for arch (amd64, arm64 or riscv64) that is stamped
// with version, unless that is empty. It has no code and cannot be run.
func Binary(version, arch string) []byte {
	machines := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64, "riscv64": elf.EM_RISCV}
	header := elf.Header64{
		Type: uint16(elf.ET_EXEC), Machine: uint16(machines[arch]), Version: uint32(elf.EV_CURRENT),
		Entry: 0x400000, Ehsize: 64,
	}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01") // 64-bit, little-endian, version 1
	data, err := binary.Append(nil, binary.LittleEndian, header)
	if err != nil {
		panic(err)
	}
	if version != "" {
		data = append(data, "beckon-version:"+version+":"...)
	}
	return data
}
