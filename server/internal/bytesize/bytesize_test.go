package bytesize

import "testing"

func TestParse(t *testing.T) {
	for text, want := range map[string]int64{
		"1":       1,
		"1024":    1024,
		"1k":      1024,
		"256m":    256 << 20,
		"256M":    256 << 20,
		"256Mi":   256 << 20,
		"256MB":   256 << 20,
		"256MiB":  256 << 20,
		"256 MiB": 256 << 20,
		"1.5g":    3 << 29,
		"2G":      2 << 30,
		"1t":      1 << 40,
		"10b":     10,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "m", "0", "-1", "1x", "NaN", "Inf", "99999999999t", "1 2", "k1"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) = %d, want an error", text, got)
		}
	}
}

func TestFormat(t *testing.T) {
	for n, want := range map[int64]string{
		-1:        "0 B",
		0:         "0 B",
		1:         "1 B",
		1023:      "1023 B",
		1024:      "1 KiB",
		1536:      "1.5 KiB",
		1048575:   "1 MiB",
		256 << 20: "256 MiB",
		1 << 62:   "4 EiB",
	} {
		if got := Format(n); got != want {
			t.Errorf("Format(%d) = %s, want %s", n, got, want)
		}
	}
}
