package fakedb

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"io"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/internal/agechunk"
)

func (s session) openSecrets(commandID string, ack api.AckResponse) (secrets api.CommandSecrets, err error) {
	if len(ack.Sealed) == 0 {
		return secrets, nil
	}
	key := agentconn.TLSConfig(s.t, s.stateDir).Certificates[0].PrivateKey.(ed25519.PrivateKey)
	info := seal.CommandInfo(agentconn.ReadIdentity(s.t, s.stateDir).NodeID, commandID)
	plaintext, err := seal.Open(seal.SealingKey(key), info, ack.Sealed)
	if err != nil {
		return secrets, err
	}
	err = json.Unmarshal(plaintext, &secrets)
	return secrets, err
}

func (s session) upload(ctx context.Context, u api.Upload, content []byte) error {
	for offset := 0; offset < len(content); offset += api.TransferChunkBytes {
		end := min(offset+api.TransferChunkBytes, len(content))
		chunk, err := agechunk.Encrypt(u.Recipient, content[offset:end])
		if err != nil {
			return err
		}
		params := api.PutTransferRequest{ID: u.TransferID, Offset: int64(offset), Complete: end == len(content)}
		if _, err := client.Put[api.Transfer](ctx, s.client, api.PutUploadChunk, params, chunk); err != nil {
			return err
		}
	}
	return nil
}

func (s session) download(ctx context.Context, d api.Download, encodedKey string) ([]byte, error) {
	key, err := agechunk.ParseKey(encodedKey)
	if err != nil {
		return nil, err
	}
	body, err := client.Stream(ctx, s.client, api.GetDownload,
		api.GetFileRequest{ID: d.TransferID}, api.GetDownload.ContentType)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	ciphertext, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(key.NewReader(bytes.NewReader(ciphertext), d.SizeBytes))
}
