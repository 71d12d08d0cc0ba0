package respond

import (
	"encoding/base64"
	"math"
	"strconv"

	"github.com/metasrv/metasrv"
)

// A page token encodes the id or name of the last item scanned for the previous page.

// PageRequest is a paginated list request.
type PageRequest interface{ GetPageToken() string }

// ParseIDPageToken parses the page token of req as the last id of the previous page. It returns 0
// for the first page.
func ParseIDPageToken(req PageRequest) (uint64, error) {
	token := req.GetPageToken()
	if token == "" {
		return 0, nil
	}
	id, err := strconv.ParseUint(token, 10, 64)
	if err != nil || id == 0 || id == math.MaxUint64 {
		return 0, InvalidPageTokenError(token)
	}
	return id, nil
}

// IDPageToken returns the page token that resumes a list after the given id.
func IDPageToken(last uint64) string {
	return strconv.FormatUint(last, 10)
}

// ParseNamePageToken parses the page token of req as the last name of the previous page. It returns
// "" for the first page.
func ParseNamePageToken(req PageRequest) (string, error) {
	name, err := base64.RawURLEncoding.DecodeString(req.GetPageToken())
	if err != nil {
		return "", InvalidPageTokenError(req.GetPageToken())
	}
	return string(name), nil
}

// NamePageToken returns the page token that resumes a list after the given name.
func NamePageToken(last string) string { return base64.RawURLEncoding.EncodeToString([]byte(last)) }

// InvalidPageTokenError returns the error for a page token that can't be parsed.
func InvalidPageTokenError(token string) error {
	return metasrv.InvalidArgument("page_token", "%q is not the next_page_token of a response", token)
}
