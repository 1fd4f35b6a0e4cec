package form

import (
	"errors"
	"net/url"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestMalformedFieldsAreInvalid(t *testing.T) {
	for input, read := range map[string]func(*Values){
		"1.5":      func(v *Values) { v.Int("f") },
		"site":     func(v *Values) { v.Labels("f") },
		"a=1, a=2": func(v *Values) { v.Labels("f") },
		"10 cats":  func(v *Values) { v.Bytes("f") },
		"0":        func(v *Values) { v.OptionalBytes("f") },
		"{":        func(v *Values) { v.JSON("f") },
	} {
		v := &Values{Form: url.Values{"f": {input}}}
		if read(v); !errors.Is(v.Err(), api.Invalid) {
			t.Errorf("Err() after reading %q = %v, want %v", input, v.Err(), api.Invalid)
		}
	}
}
