package process

import "testing"

func TestPickIDAvoidsTakenIDs(t *testing.T) {
	taken := parseSubIDs("# comment\nann:2100000000:500\nbob:2100000501:499\n")
	if id, err := pickID(idRange{largeIDRange.first, 1000}, taken); err != nil || id != 2100000500 {
		t.Errorf("pickID() = %d, %v; want the only free ID", id, err)
	}
	if id, err := pickID(idRange{0, 1}, nil); err == nil {
		t.Errorf("pickID() = %d, which is an existing account", id)
	}
}

func TestIsMapped(t *testing.T) {
	for uidMap, want := range map[string]bool{
		"         0          0 4294967295\n": true,
		"0 1000 1\n1 100000 65536\n":         false,
	} {
		if got := isMapped(uidMap, largeIDRange); got != want {
			t.Errorf("isMapped(%q) = %t, want %t", uidMap, got, want)
		}
	}
}
