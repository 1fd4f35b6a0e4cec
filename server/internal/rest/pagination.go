package rest

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"net/url"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
)

// BindList is [Bind] for an endpoint whose request embeds [api.PageRequest].
//
// The handler works with plain sort keys: it receives one in After and returns
// one in Next. Clients see opaque, URL-safe cursors that are valid only for this
// endpoint. Any other cursor, or a limit below 1, fails with [api.Invalid].
func BindList[Req, Item any](
	r *Router,
	e api.Endpoint[Req, api.Page[Item]],
	list func(context.Context, Req) (api.Page[Item], error),
	options ...Option[Req, api.Page[Item]],
) {
	handler := func(ctx context.Context, req Req) (api.Page[Item], error) {
		page, err := list(ctx, req)
		if page.Next != "" {
			page.Next = encodeCursor(e.Path, page.Next)
		}
		return page, err
	}
	paginate := func(b *binding[Req, api.Page[Item]]) { b.paginated = true }
	Bind(r, e, handler, append(options, paginate)...)
}

// WithSortKeyAsCursor makes a list accept, in place of a cursor, any sort key
// for which valid returns true. Append-only logs need this: the last page has no
// cursor, so a client resumes from the ID of the last item that it read.
func WithSortKeyAsCursor[Req, Res any](valid func(key string) bool) Option[Req, Res] {
	return func(b *binding[Req, Res]) { b.isValidSortKey = valid }
}

// resolvePageParams validates the pagination parameters in query and replaces
// the cursor with its sort key.
func (b *binding[Req, Res]) resolvePageParams(query url.Values) error {
	if limit := query.Get("limit"); limit != "" {
		if n, err := strconv.Atoi(limit); err != nil || n < 1 {
			return api.Errorf(api.Invalid, `query parameter "limit" must be a positive integer`)
		}
	}
	after := query.Get("after")
	if after == "" || b.isValidSortKey != nil && b.isValidSortKey(after) {
		return nil
	}
	key, ok := decodeCursor(b.endpoint.Path, after)
	if !ok {
		return api.Errorf(api.Invalid,
			`invalid cursor in query parameter "after"; use the "next" value from a previous page of this list`)
	}
	query.Set("after", key)
	return nil
}

// encodeCursor returns base64url(key + CRC-32(path, key)). The checksum detects
// mistakes. It need not resist forgery, because a cursor grants no access.
func encodeCursor(path, key string) string {
	checksum := crc32.ChecksumIEEE([]byte(path + "\x00" + key))
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32([]byte(key), checksum))
}

// decodeCursor returns the sort key in cursor, if cursor was encoded for path.
func decodeCursor(path, cursor string) (key string, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(data) <= crc32.Size {
		return "", false
	}
	key = string(data[:len(data)-crc32.Size])
	return key, encodeCursor(path, key) == cursor
}
