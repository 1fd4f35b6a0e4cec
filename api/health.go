package api

// Health is how well a node can do its work now (PROTOCOL.md section 5.5). Not
// said for max(60 s, 6 × pace), it is not known any more.
type Health struct {
	Runtimes map[string]RuntimeHealth `json:"runtimes,omitempty"` // at most 8, by the names of Runtime
	Features []string                 `json:"features,omitempty"` // what the node offers now; as capabilities

	dropped []string
}

// RuntimeHealth says whether a runtime can run instances now, and if not, why.
type RuntimeHealth struct {
	Available bool   `json:"available"`
	Reason    string `json:"reason,omitempty"`  // one word for a program: absent, forbidden, silent, too_old, refused
	Message   string `json:"message,omitempty"` // for a person: what, and what to do
}

// UnmarshalJSON takes what fits.
func (h *Health) UnmarshalJSON(data []byte) error {
	type plain Health
	dropped, err := unmarshalLenient(data, (*plain)(h))
	if err != nil {
		return err
	}
	if len(h.Runtimes) > 8 {
		h.Runtimes, dropped = nil, append(dropped, "runtimes")
	}
	for name, r := range h.Runtimes {
		h.Runtimes[name] = RuntimeHealth{r.Available, Truncate(r.Reason, 40), Truncate(r.Message, MaxMessage)}
	}
	h.Features, h.dropped = capabilities(h.Features), dropped
	return nil
}
