package release

import (
	"debug/buildinfo"
	"debug/elf"
	"fmt"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/version"
)

// isOtherBinary reports whether a main package belongs to Beckon but is not the agent
// for machines. The embedded version cannot tell them apart, because it is the same in
// all binaries of a release.
func isOtherBinary(mainPackage string) bool {
	dir, ok := strings.CutPrefix(mainPackage, "github.com/beckon-fleet/beckon/")
	return ok && (strings.HasPrefix(dir, "server/") || dir == "agent/cmd/beckon-kube-agent")
}

type elfTarget struct {
	machine elf.Machine
	class   elf.Class
	data    elf.Data
}

// goArch maps the target of an ELF file to its GOARCH.
var goArch = map[elfTarget]string{
	{elf.EM_X86_64, elf.ELFCLASS64, elf.ELFDATA2LSB}:  "amd64",
	{elf.EM_AARCH64, elf.ELFCLASS64, elf.ELFDATA2LSB}: "arm64",
	{elf.EM_ARM, elf.ELFCLASS32, elf.ELFDATA2LSB}:     "arm",
	{elf.EM_386, elf.ELFCLASS32, elf.ELFDATA2LSB}:     "386",
	{elf.EM_RISCV, elf.ELFCLASS64, elf.ELFDATA2LSB}:   "riscv64",
	{elf.EM_PPC64, elf.ELFCLASS64, elf.ELFDATA2LSB}:   "ppc64le",
	{elf.EM_S390, elf.ELFCLASS64, elf.ELFDATA2MSB}:    "s390x",
}

// inspect returns the architecture of an agent binary and the version embedded in it at
// build time, which is empty if there is none. It returns [api.Invalid] if the file
// cannot be an agent.
func inspect(r io.ReaderAt, size int64) (arch, stamped string, err error) {
	head := make([]byte, min(size, 16))
	if _, err := io.ReadFull(io.NewSectionReader(r, 0, size), head); err != nil {
		return "", "", fmt.Errorf("read binary: %w", err)
	}
	if !strings.HasPrefix(string(head), elf.ELFMAG) {
		return "", "", api.Errorf(api.Invalid,
			"the file is %s; expected a beckon-agent executable for Linux", describeFormat(string(head)))
	}
	f, err := elf.NewFile(r)
	if err != nil {
		return "", "", api.Errorf(api.Invalid, "the executable is truncated or corrupt: %v", err)
	}
	if arch, err = checkExecutable(f, uint64(size)); err != nil {
		return "", "", err
	}
	if info, err := buildinfo.Read(r); err == nil && isOtherBinary(info.Path) {
		return "", "", api.Errorf(api.Invalid, "the file is %s, not beckon-agent",
			info.Path[strings.LastIndex(info.Path, "/")+1:])
	}
	if stamped, err = version.Find(io.NewSectionReader(r, 0, size)); err != nil {
		return "", "", fmt.Errorf("read binary: %w", err)
	}
	return arch, stamped, nil
}

// checkExecutable returns the architecture of a complete Linux executable.
func checkExecutable(f *elf.File, size uint64) (arch string, err error) {
	arch = goArch[elfTarget{f.Machine, f.Class, f.Data}]
	switch {
	case f.OSABI != elf.ELFOSABI_NONE && f.OSABI != elf.ELFOSABI_LINUX:
		return "", api.Errorf(api.Invalid, "the executable is for %v, not Linux", f.OSABI)
	case f.Type != elf.ET_EXEC && f.Type != elf.ET_DYN || f.Entry == 0:
		return "", api.Errorf(api.Invalid, "the file is a library or object file, not an executable")
	case arch == "":
		return "", api.Errorf(api.Invalid, "the executable is for an unsupported architecture (%v)", f.Machine)
	}
	for _, p := range f.Progs {
		if p.Filesz > 0 && (p.Off > size || p.Filesz > size-p.Off) {
			return "", api.Errorf(api.Invalid, "the executable is truncated; download or build it again")
		}
	}
	return arch, nil
}

// describeFormat names the kinds of files that get mistaken for the agent.
func describeFormat(head string) string {
	for _, format := range []struct{ prefix, name string }{
		{"\x1f\x8b", "compressed with gzip"},
		{"!<arch>", "a Debian package"},
		{"#!", "a script"},
		{"<", "an HTML or XML document"},
		{"\xcf\xfa\xed\xfe", "a macOS executable"},
	} {
		if strings.HasPrefix(strings.TrimSpace(head), format.prefix) {
			return format.name
		}
	}
	if head == "" {
		return "empty"
	}
	return "not in ELF format"
}

// readerAt adapts a blob to [io.ReaderAt]. It is not safe for concurrent use.
type readerAt struct{ io.ReadSeeker }

func (r readerAt) ReadAt(p []byte, offset int64) (int, error) {
	if _, err := r.Seek(offset, io.SeekStart); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(r.ReadSeeker, p)
	if err == io.ErrUnexpectedEOF {
		err = io.EOF
	}
	return n, err
}
