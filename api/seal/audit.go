package seal

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// AuditHash is the hash over an entry and, since that is in it, the hash of the one
// before: the SHA-256 of all members up to previous as text, a NUL behind each.
func AuditHash(e api.AuditEntry) string {
	sum := sha256.New()
	for _, text := range []string{
		strconv.FormatInt(e.Seq, 10), e.At.Format(time.RFC3339Nano), e.ActorID, e.Actor, e.Address, e.Operation, e.Target,
		e.Outcome, e.Summary, strconv.FormatInt(e.Count, 10), e.Previous,
	} {
		io.WriteString(sum, text+"\x00") // a hash never fails
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// SignAudit completes an entry that follows the one whose hash is its Previous.
func (s Signer) SignAudit(e api.AuditEntry) api.AuditEntry {
	e.Hash = AuditHash(e)
	signed := s.Sign(TagAudit, "", e.Seq, []byte(e.Hash))
	e.Signature, e.Key = signed.Signature, signed.Key
	return e
}

// AuditReport is what became of looking through an audit.
type AuditReport struct {
	Entries  int64               `json:"entries"`
	Head     api.AuditCheckpoint `json:"head"`     // the last entry
	CA       Pin                 `json:"ca"`       // that vouches for it
	Problems []string            `json:"problems"` // none where nobody has touched it
}

// maxProblems are enough for a person.
const maxProblems = 100

func (r *AuditReport) find(format string, args ...any) {
	if len(r.Problems) < maxProblems {
		r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
	}
}

// VerifyAudit looks through an export (application/x-ndjson of api.ListAudit), and
// finds what was edited, removed, inserted, reordered or cut off. The pin says whose
// it must be; "" is that of the export itself, which the report then names. marks are
// places that were noted earlier. An error is an export that is none.
func VerifyAudit(export io.Reader, pin Pin, marks ...api.AuditCheckpoint) (AuditReport, error) {
	dec := jsontext.NewDecoder(export)
	var head api.AuditHead
	if json.UnmarshalDecode(dec, &head) != nil || head.Head.Data == "" {
		return AuditReport{}, errors.New("this is no export of the audit: it does not begin with its head")
	}
	c, err := openAudit(head, pin)
	if err != nil {
		return c.AuditReport, err
	}
	c.marks = append(c.marks, marks...)
	for {
		var e api.AuditEntry
		err := json.UnmarshalDecode(dec, &e)
		if errors.Is(err, io.EOF) {
			c.end()
			return c.AuditReport, nil
		}
		if err != nil {
			return c.AuditReport, fmt.Errorf("read the entry behind %d: %w", c.Head.Seq, err)
		}
		c.next(e)
	}
}

// chain holds entries to each other.
type chain struct {
	AuditReport
	keys    Keys // of the server, now
	marks   []api.AuditCheckpoint
	vouched bool  // one of keys has signed
	foreign int64 // the first entry that none of keys has signed, 0 for none
}

func openAudit(head api.AuditHead, pin Pin) (c *chain, err error) {
	c = &chain{AuditReport: AuditReport{CA: pin, Problems: []string{}}}
	if pin == "" {
		doc, err := readTrust(head.Trust)
		if err != nil || len(doc.CAs) == 0 {
			return c, errors.New("the export names no CA")
		}
		ca, err := ParseCertificate(doc.CAs[0])
		if err != nil {
			return c, fmt.Errorf("read the export's CA: %w", err)
		}
		c.CA = PinOf(ca)
	}
	trusted, _, err := OpenTrust(head.Trust, "", c.CA)
	if err != nil {
		return c, err
	}
	c.keys = trusted.Keys
	var mark api.AuditCheckpoint
	if err := Verify(head.Head, TagAuditHead, "", c.keys); err != nil {
		return c, err
	}
	if err := api.Unmarshal([]byte(head.Head.Data), &mark); err != nil {
		return c, fmt.Errorf("read the export's head: %w", err)
	}
	c.marks = []api.AuditCheckpoint{mark}
	return c, nil
}

// next takes the entry behind the last one.
func (c *chain) next(e api.AuditEntry) {
	c.Entries++
	last := c.Head
	if e.Seq <= last.Seq {
		c.find("entry %d stands behind entry %d: it was inserted, or the order was changed", e.Seq, last.Seq)
		return
	}
	_, ours := c.keys[e.Key]
	signed := api.Envelope{Data: e.Hash, Seq: e.Seq, Signature: e.Signature, Key: e.Key}
	switch {
	case e.Seq > last.Seq+1:
		c.find("entries %d to %d are missing", last.Seq+1, e.Seq-1)
	case e.Previous != last.Hash:
		c.find("entry %d does not follow entry %d: one of them was changed, moved or replaced", e.Seq, last.Seq)
	}
	switch {
	case AuditHash(e) != e.Hash:
		c.find("entry %d was changed", e.Seq)
	case ours && Verify(signed, TagAudit, "", c.keys) != nil, !ours && c.vouched:
		c.find("entry %d was not written by this server", e.Seq)
	}
	// The keys of before a rotation are not known any more, and need not be: the
	// first entry behind it holds all that came before.
	c.vouched = c.vouched || ours
	if !ours && c.foreign == 0 {
		c.foreign = e.Seq
	}
	c.Head = api.AuditCheckpoint{Seq: e.Seq, Hash: e.Hash, At: e.At}
	for _, m := range c.marks {
		if m.Seq == e.Seq && m.Hash != e.Hash {
			c.find("entry %d is not the one that was noted: it, or one before it, was replaced", e.Seq)
		}
	}
}

func (c *chain) end() {
	if c.foreign > 0 && !c.vouched {
		c.find("the entries from %d on were not written by this server", c.foreign)
	}
	newest := int64(0)
	for _, m := range c.marks {
		newest = max(newest, m.Seq)
	}
	if newest > c.Head.Seq {
		c.find("entries %d to %d are missing at the end", c.Head.Seq+1, newest)
	}
}
