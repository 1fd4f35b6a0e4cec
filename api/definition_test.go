package api

import "testing"

func TestShorthandPublishesRoutedPortOnlyOnRequest(t *testing.T) {
	for publish, want := range map[string]int{"": 0, "0.0.0.0:81": 1} {
		routes := []Route{{Host: "a.test"}, {Host: "b.test", Redirect: "https://a.test"}}
		spec, err := SingleService{Image: "web", Port: 8080, Publish: publish, Routes: routes}.ToSpec("web")
		if s := spec.Services["web"]; err != nil || len(s.Ports) != want || s.Routes[0].Port != 8080 {
			t.Errorf("ToSpec(publish: %q) = %+v, %v; want %d ports and a route to 8080", publish, s, err, want)
		}
	}
}
