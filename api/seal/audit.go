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

// AuditHash returns the hex SHA-256 of e's fields from Seq through Previous,
// each formatted as text and followed by a NUL byte. Including Previous chains
// the entries.
func AuditHash(e api.AuditEntry) string {
	sum := sha256.New()
	for _, text := range []string{
		strconv.FormatInt(e.Seq, 10), e.At.Format(time.RFC3339Nano),
		e.ActorID, e.Actor, e.Address, e.Operation, e.Target,
		e.Outcome, e.Summary, strconv.FormatInt(e.Count, 10), e.Previous,
	} {
		io.WriteString(sum, text+"\x00") // writes to a hash never fail
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// SignAudit returns e with Hash, Signature and Key set. The caller must set
// e.Previous first.
func (s Signer) SignAudit(e api.AuditEntry) api.AuditEntry {
	e.Hash = AuditHash(e)
	signed := s.Sign(TagAudit, "", e.Seq, []byte(e.Hash))
	e.Signature, e.Key = signed.Signature, signed.Key
	return e
}

// AuditReport is the result of verifying an audit export.
type AuditReport struct {
	Entries  int64               `json:"entries"`
	Head     api.AuditCheckpoint `json:"head"`     // the last entry
	CA       Pin                 `json:"ca"`       // the CA it was verified against
	Problems []string            `json:"problems"` // empty if the log is intact
}

// maxProblems limits the number of problems in a report.
const maxProblems = 100

func (r *AuditReport) addProblem(format string, args ...any) {
	if len(r.Problems) < maxProblems {
		r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
	}
}

// VerifyAudit checks an NDJSON export from [api.ListAudit] for modified,
// deleted, inserted or reordered entries and for truncation. It also checks the
// export against any previously saved checkpoints. If pin is empty, it trusts
// the CA in the export and identifies it in the report.
//
// Tampered entries are listed in the report. An error means that the export
// cannot be parsed or that its first record, a signed checkpoint of the newest
// entry, cannot be verified.
func VerifyAudit(export io.Reader, pin Pin, checkpoints ...api.AuditCheckpoint) (AuditReport, error) {
	dec := jsontext.NewDecoder(export)
	var head api.AuditHead
	if json.UnmarshalDecode(dec, &head) != nil || head.Head.Data == "" {
		return AuditReport{}, errors.New("not an audit export: the head record is missing or malformed")
	}
	v, err := newAuditVerifier(head, pin)
	if err != nil {
		return v.AuditReport, err
	}
	v.checkpoints = append(v.checkpoints, checkpoints...)
	for {
		var e api.AuditEntry
		err := json.UnmarshalDecode(dec, &e)
		if errors.Is(err, io.EOF) {
			v.finish()
			return v.AuditReport, nil
		}
		if err != nil {
			return v.AuditReport, fmt.Errorf("read entry after %d: %w", v.Head.Seq, err)
		}
		v.checkEntry(e)
	}
}

// auditVerifier verifies a hash chain one entry at a time.
type auditVerifier struct {
	AuditReport
	keys               Keys // the server's current signing keys
	checkpoints        []api.AuditCheckpoint
	sawKnownKey        bool  // an entry signed with a current key has been seen
	firstUnknownKeySeq int64 // seq of the first entry with an unknown key, or 0
}

func newAuditVerifier(head api.AuditHead, pin Pin) (v *auditVerifier, err error) {
	v = &auditVerifier{AuditReport: AuditReport{CA: pin, Problems: []string{}}}
	if pin == "" {
		doc, err := parseTrust(head.Trust)
		if err != nil || len(doc.CAs) == 0 {
			return v, errors.New("the export contains no CA")
		}
		ca, err := ParseCertificate(doc.CAs[0])
		if err != nil {
			return v, fmt.Errorf("read the export's CA: %w", err)
		}
		v.CA = PinOf(ca)
	}
	trusted, _, err := VerifyTrustDocument(head.Trust, "", v.CA)
	if err != nil {
		return v, err
	}
	v.keys = trusted.Keys
	var checkpoint api.AuditCheckpoint
	if err := Verify(head.Head, TagAuditHead, "", v.keys); err != nil {
		return v, err
	}
	if err := api.Unmarshal([]byte(head.Head.Data), &checkpoint); err != nil {
		return v, fmt.Errorf("read the export's head: %w", err)
	}
	v.checkpoints = []api.AuditCheckpoint{checkpoint}
	return v, nil
}

// checkEntry verifies e against the previous entry and the checkpoints.
func (v *auditVerifier) checkEntry(e api.AuditEntry) {
	v.Entries++
	last := v.Head
	if e.Seq <= last.Seq {
		v.addProblem("entry %d appears after entry %d: it was inserted or reordered", e.Seq, last.Seq)
		return
	}
	_, knownKey := v.keys[e.Key]
	signed := api.Envelope{Data: e.Hash, Seq: e.Seq, Signature: e.Signature, Key: e.Key}
	switch {
	case e.Seq > last.Seq+1:
		v.addProblem("%s", describeMissing(last.Seq+1, e.Seq-1))
	case e.Previous != last.Hash:
		v.addProblem("entry %d does not follow entry %d: one of them was changed, moved or replaced", e.Seq, last.Seq)
	}
	switch {
	case AuditHash(e) != e.Hash:
		v.addProblem("entry %d was changed", e.Seq)
	case knownKey && Verify(signed, TagAudit, "", v.keys) != nil, !knownKey && v.sawKnownKey:
		v.addProblem("entry %d was not written by this server", e.Seq)
	}
	// Keys from before a CA rotation are no longer available. Entries signed
	// with them are authenticated through the hash chain by the first entry
	// signed with a current key.
	v.sawKnownKey = v.sawKnownKey || knownKey
	if !knownKey && v.firstUnknownKeySeq == 0 {
		v.firstUnknownKeySeq = e.Seq
	}
	v.Head = api.AuditCheckpoint{Seq: e.Seq, Hash: e.Hash, At: e.At}
	for _, checkpoint := range v.checkpoints {
		if checkpoint.Seq == e.Seq && checkpoint.Hash != e.Hash {
			v.addProblem("entry %d does not match the checkpoint: it or an earlier entry was replaced", e.Seq)
		}
	}
}

// finish runs the checks that require the whole log.
func (v *auditVerifier) finish() {
	if v.firstUnknownKeySeq > 0 && !v.sawKnownKey {
		v.addProblem("the entries from %d on were not written by this server", v.firstUnknownKeySeq)
	}
	newest := int64(0)
	for _, checkpoint := range v.checkpoints {
		newest = max(newest, checkpoint.Seq)
	}
	if newest > v.Head.Seq {
		v.addProblem("%s at the end", describeMissing(v.Head.Seq+1, newest))
	}
}

func describeMissing(first, last int64) string {
	if first == last {
		return fmt.Sprintf("entry %d is missing", first)
	}
	return fmt.Sprintf("entries %d to %d are missing", first, last)
}
