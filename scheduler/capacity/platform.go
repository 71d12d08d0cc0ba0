package capacity

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// responseTimeout is how long the platform may take to acknowledge an event.
	responseTimeout = 10 * time.Second
	// maxRetryAfter caps the delay that a Retry-After header can request.
	maxRetryAfter = 6 * time.Hour
	// maxQuotedBytes limits how much of a response body is quoted in an error.
	maxQuotedBytes = 200
	// secretPrefix is the prefix of a secret in the Standard Webhooks specification.
	secretPrefix                   = "whsec_"
	minSecretBytes, maxSecretBytes = 24, 64
	cloudEventsContentType         = "application/cloudevents+json"
)

// Platform is the webhook client for the platform that runs the datanodes.
type Platform struct {
	// Authorization, if not nil, returns the Authorization header for each delivery attempt. Set it
	// before the first event is sent.
	Authorization func() (string, error)

	url    string
	secret []byte
	client *http.Client
}

// ParseSecret decodes a webhook signing secret such as "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".
func ParseSecret(text string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), secretPrefix)
	secret, err := base64.StdEncoding.DecodeString(encoded)
	if !ok || err != nil || len(secret) < minSecretBytes || len(secret) > maxSecretBytes {
		return nil, fmt.Errorf("must have %s and then %d to %d bytes in base64; to make one: echo %s$(openssl rand -base64 32)",
			secretPrefix, minSecretBytes, maxSecretBytes, secretPrefix)
	}
	return secret, nil
}

// ParseAuthorization converts text, such as "Basic YTpi", to an Authorization header value. A
// single word is treated as a bearer token.
func ParseAuthorization(text string) (string, error) {
	value := strings.TrimSpace(text)
	if value == "" || strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", errors.New("must have one line in ASCII: a bearer token, or a scheme with its credentials")
	}
	if !strings.Contains(value, " ") {
		value = "Bearer " + value
	}
	return value, nil
}

// CheckURL returns an error unless text is an HTTP or HTTPS URL without credentials.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return errors.New("it is not a URL")
	case u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return errors.New("it must begin with http:// or https://, and name a host")
	case u.User != nil:
		return errors.New("it must not have a password, because events are signed")
	}
	return nil
}

// NewPlatform returns a webhook client that posts to url and signs with secret. url must have
// passed CheckURL.
func NewPlatform(url string, secret []byte) *Platform {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DisableKeepAlives = true // events are too rare to reuse connections
	return &Platform{url: url, secret: secret, client: &http.Client{
		Transport: transport, Timeout: responseTimeout,
		// Don't follow redirects: only the operator may change the address.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// DialWith sets a custom dialer and ignores the proxy environment variables. Call it before the
// first event is sent.
func (p *Platform) DialWith(dial func(ctx context.Context, addr string) (net.Conn, error)) {
	p.client.Transport = &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) },
	}
}

// sign returns the event's signature as defined by the Standard Webhooks specification.
func sign(secret []byte, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// send posts a signed event to the webhook. It returns nil for a 2xx response, and a *responseError
// for any other response.
func (p *Platform) send(ctx context.Context, id string, body []byte, now time.Time) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	timestamp := strconv.FormatInt(now.Unix(), 10)
	req.Header.Set("Content-Type", cloudEventsContentType)
	req.Header.Set("Webhook-Id", id)
	req.Header.Set("Webhook-Timestamp", timestamp)
	req.Header.Set("Webhook-Signature", sign(p.secret, id, timestamp, body))
	credentials := ""
	if p.Authorization != nil {
		value, err := p.Authorization()
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", value)
		_, credentials, _ = strings.Cut(value, " ")
	}
	resp, err := p.client.Do(req)
	if err != nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			return e.Err // strip the URL, which may contain a token
		}
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ = io.ReadAll(io.LimitReader(resp.Body, int64(maxQuotedBytes+len(credentials)))) // only for the error message
	if resp.StatusCode/100 == 2 {
		return nil
	}
	text := string(body)
	if credentials != "" { // redact, because the text is stored in the decision
		text = strings.ReplaceAll(text, credentials, strings.Repeat("*", len(credentials)))
	}
	text = strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), maxQuotedBytes)], "?"))
	return &responseError{status: resp.StatusCode, text: text, retryAfter: retryAfter(resp.Header, now)}
}

// responseError is a non-2xx response from the platform's webhook.
type responseError struct {
	status int
	text   string
	// retryAfter is the delay from the Retry-After header.
	retryAfter time.Duration
}

// Error implements error. It uses http.StatusText, because the server's own status line may contain
// arbitrary bytes and be of any length.
func (r *responseError) Error() string {
	return fmt.Sprintf("it responded with %d %s: %s", r.status, http.StatusText(r.status), r.text)
}

// retryAfter returns the delay in the Retry-After header, capped at maxRetryAfter, or 0 if the
// header is missing or invalid. An HTTP date is taken relative to the Date header, to tolerate
// clock skew.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := strings.TrimSpace(h.Get("Retry-After"))
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if sent, err := http.ParseTime(h.Get("Date")); err == nil {
		now = sent
	}
	return max(0, min(at.Sub(now), maxRetryAfter))
}
