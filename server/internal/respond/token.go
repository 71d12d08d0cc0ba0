package respond

import (
	"encoding/base64"
	"math"
	"strconv"

	"github.com/metasrv/metasrv"
)

// A page token names the last item that the previous page looked at, by id or by name.

// PageRequest is the request of a list with pages.
type PageRequest interface{ GetPageToken() string }

// AfterID returns the id after which a page begins, or 0 for the first page.
func AfterID(req PageRequest) (uint64, error) {
	token := req.GetPageToken()
	if token == "" {
		return 0, nil
	}
	id, err := strconv.ParseUint(token, 10, 64)
	if err != nil || id == 0 || id == math.MaxUint64 {
		return 0, InvalidToken(token)
	}
	return id, nil
}

// IDToken returns the token of the page after an id.
func IDToken(last uint64) string {
	return strconv.FormatUint(last, 10)
}

// AfterName returns the name after which a page begins, or "" for the first page.
func AfterName(req PageRequest) (string, error) {
	name, err := base64.RawURLEncoding.DecodeString(req.GetPageToken())
	if err != nil {
		return "", InvalidToken(req.GetPageToken())
	}
	return string(name), nil
}

// NameToken returns the token of the page after a name.
func NameToken(last string) string { return base64.RawURLEncoding.EncodeToString([]byte(last)) }

// InvalidToken returns the error for a page token that can't be parsed.
func InvalidToken(token string) error {
	return metasrv.InvalidArgument("page_token", "%q is not the next_page_token of a response", token)
}
