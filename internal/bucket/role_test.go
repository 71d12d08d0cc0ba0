package bucket

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
)

// mockCloud serves S3 and all services for credentials. An access key repeats the caller's token.
type mockCloud struct {
	url, tokenFile string
	// signature is the Authorization and the session token of the last S3 request.
	signature                atomic.Pointer[string]
	issued, metadataRequests atomic.Int64
	down                     atomic.Bool
}

// startCloud starts a mock, and sets the variables of env. URL and FILE in their values stand for
// the mock and its token file.
func startCloud(t *testing.T, env string) *mockCloud {
	c := &mockCloud{tokenFile: filepath.Join(t.TempDir(), "token")}
	c.setToken(t, "first")
	const asJSON = `{"Code":"Success","AccessKeyId":"%s","SecretAccessKey":"s","Token":"session","Expiration":"%s"}`
	const asXML = `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
		<AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration>
		</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`
	s3, _ := buckettest.NewS3(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		issue := func(format, key string) {
			c.issued.Add(1)
			fmt.Fprintf(w, format, key, time.Now().Add(time.Hour).Format(time.RFC3339))
		}
		if strings.HasPrefix(r.URL.Path, "/latest") {
			c.metadataRequests.Add(1)
		}
		switch path := r.URL.Path; {
		case path == "/denied", c.down.Load():
			http.Error(w, "<Error><Code>AccessDenied</Code><Message>not trusted</Message></Error>", http.StatusForbidden)
		case path == "/sts":
			issue(asXML, r.FormValue("RoleArn")+"-"+r.FormValue("WebIdentityToken"))
		case path == "/container":
			issue(asJSON, "container-"+r.Header.Get("Authorization"))
		case path == "/empty":
			fmt.Fprint(w, "{}")
		case path == "/moved":
			http.Redirect(w, r, "/container", http.StatusTemporaryRedirect)
		case path == credentials.TokenPath:
			fmt.Fprint(w, "v2")
		case path == credentials.DefaultIAMSecurityCredsPath:
			fmt.Fprint(w, "role")
		case path == credentials.DefaultIAMSecurityCredsPath+"role":
			issue(asJSON, "instance-"+r.Header.Get(credentials.TokenRequestHeader))
		default:
			c.signature.Store(new(r.Header.Get("Authorization") + " " + r.Header.Get("X-Amz-Security-Token")))
			s3.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	c.url = server.URL
	buckettest.SetEnv(t, c.url)
	for variable := range strings.FieldsSeq("AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= " + env) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, strings.NewReplacer("URL", c.url, "FILE", c.tokenFile).Replace(value))
	}
	return c
}

func (c *mockCloud) setToken(t *testing.T, token string) {
	t.Helper()
	if err := os.WriteFile(c.tokenFile, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
}

const (
	withWebIdentity = webIdentityEnvVar + "=FILE AWS_ROLE_ARN=web "
	withContainer   = fullURIEnvVar + "=URL/container "
	withPodIdentity = withContainer + "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=FILE "
	withInstance    = instanceRoleEnvVar + "=true "
)

// upload checks the configuration, and stores an object.
func upload(t *testing.T, o Options) error {
	b, err := Open("s3://backups", o)
	if err != nil {
		return err
	}
	if err := b.CheckConfig(t.Context()); err != nil {
		return err
	}
	_, err = b.Client.PutObject(t.Context(), b.Name, "a", strings.NewReader("a"), 1, minio.PutObjectOptions{})
	return err
}

func TestRolesSignRequests(t *testing.T) {
	for name, test := range map[string]struct {
		env, key string
		flag     *bool
		issued   int64
	}{
		"keys":             {withWebIdentity + "AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=s AWS_SESSION_TOKEN=session", "key", nil, 0},
		"web identity":     {withWebIdentity + withPodIdentity + withInstance, "web-first", nil, 1},
		"general endpoint": {withWebIdentity + "AWS_ENDPOINT_URL_STS= AWS_ENDPOINT_URL=URL/sts", "web-first", nil, 1},
		"pod identity":     {withPodIdentity + withInstance, "container-first", nil, 1},
		"container":        {withContainer + "AWS_CONTAINER_AUTHORIZATION_TOKEN=fixed", "container-fixed", nil, 1},
		"instance":         {withInstance, "instance-v2", nil, 1},
		"instance by flag": {"", "instance-v2", new(true), 1},
	} {
		t.Run(name, func(t *testing.T) {
			cloud := startCloud(t, test.env)
			if err := upload(t, Options{InstanceRole: test.flag}); err != nil {
				t.Fatal(err)
			}
			if got := *cloud.signature.Load(); !strings.Contains(got, "Credential="+test.key+"/") || !strings.HasSuffix(got, " session") {
				t.Errorf("the signature is %s, want the key %s and a session token", got, test.key)
			}
			if got := cloud.issued.Load(); got != test.issued {
				t.Errorf("credentials were issued %d times, want %d", got, test.issued)
			}
		})
	}
}

// No mistake and no failure of another source leads to the metadata service.
func TestRoleErrors(t *testing.T) {
	for name, test := range map[string]struct {
		env, want string
		flag      *bool
	}{
		"not asked":     {"", "set METASRV_BACKUP_INSTANCE_ROLE=true", nil},
		"flag wins":     {withInstance, "there are no credentials", new(false)},
		"mistyped":      {instanceRoleEnvVar + "=yes", "write true or false", nil},
		"disabled":      {withInstance + "AWS_EC2_METADATA_DISABLED=TRUE", "AWS_EC2_METADATA_DISABLED", nil},
		"half a role":   {"AWS_ROLE_ARN=web AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=FILE", "there are no credentials", nil},
		"half a key":    {withInstance + "AWS_ACCESS_KEY_ID=key", "incomplete", nil},
		"wrong profile": {withInstance + "AWS_PROFILE=prod", "AWS_PROFILE is", nil},
		"no token file": {withInstance + webIdentityEnvVar + "=FILE.gone", "token.gone: no such file", nil},
		"not trusted":   {withInstance + withWebIdentity + "AWS_ENDPOINT_URL_STS=URL/denied", "web identity: not trusted", nil},
		"denied":        {withInstance + fullURIEnvVar + "=URL/denied", "the container's role: 403", nil},
		"empty":         {withInstance + fullURIEnvVar + "=URL/empty", "the response has no credentials", nil},
		"redirect":      {withInstance + fullURIEnvVar + "=URL/moved", "role: the service responds with a redirect", nil},
	} {
		t.Run(name, func(t *testing.T) {
			cloud := startCloud(t, test.env)
			err := upload(t, Options{InstanceRole: test.flag})
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			if cloud.metadataRequests.Load() != 0 || cloud.signature.Load() != nil {
				t.Error("the metadata service or the store got a request")
			}
		})
	}
}

// This test only parses variables, and sends no request.
func TestRoleVariables(t *testing.T) {
	for env, want := range map[string]string{
		relativeURIEnvVar + "=v2":                               "must begin with a slash",
		fullURIEnvVar + "=http://agent.invalid":                 "needs HTTPS",
		fullURIEnvVar + "=/v2":                                  "is not an HTTP or HTTPS URL",
		withWebIdentity + "AWS_ENDPOINT_URL_STS= AWS_ROLE_ARN=": "needed together",
	} {
		startCloud(t, env)
		if _, err := roleFromEnv(Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", env, err, want)
		}
	}
}

// ECS has a fixed address, which the test replaces by the mock.
func TestRoleOfECSTask(t *testing.T) {
	cloud := startCloud(t, relativeURIEnvVar+"=/container")
	r, err := roleFromEnv(Options{})
	if err != nil {
		t.Fatal(err)
	}
	r.provider.Endpoint = cloud.url + r.provider.Container.CredentialsRelativeURI
	if got, err := r.retrieve(t.Context()); err != nil || got.AccessKeyID != "container-" || r.usesProxy {
		t.Errorf("got the key %q, %v; proxy: %t", got.AccessKeyID, err, r.usesProxy)
	}
}

func TestRoleIsRefreshed(t *testing.T) {
	for source, env := range map[string]string{"web": withWebIdentity, "container": withPodIdentity} {
		cloud := startCloud(t, env)
		chain := &credentialChain{keys: credentials.NewEnvAWS()}
		want := func(token string) {
			t.Helper()
			if got, err := chain.Retrieve(); err != nil || got.AccessKeyID != source+"-"+token {
				t.Fatalf("%s: got the key %q, %v, want the token %s", source, got.AccessKeyID, err, token)
			}
		}
		refresh := func(oldToken string) {
			t.Helper()
			chain.role.provider.CurrentTime = func() time.Time { return time.Now().Add(50 * time.Minute) }
			chain.refreshedAt = time.Time{}
			want(oldToken)
			chain.refresh <- <-chain.refresh // waits for the result
		}
		want("first")
		cloud.setToken(t, "rotated")
		refresh("first")
		want("rotated")
		cloud.down.Store(true)
		refresh("rotated")
		want("rotated")
		chain.cached.Expiration = time.Now().Add(-time.Second)
		if _, err := chain.Retrieve(); err == nil || !strings.Contains(err.Error(), chain.role.name) {
			t.Errorf("%s: expired credentials: %v", source, err)
		}
	}
}

func TestSilentRoleTimesOut(t *testing.T) {
	for _, env := range []string{withWebIdentity, withPodIdentity, withInstance} {
		startCloud(t, env)
		synctest.Test(t, func(t *testing.T) {
			buckettest.SetDialer(t, func(context.Context, string, string) (net.Conn, error) {
				unread, _ := net.Pipe()
				return unread, nil
			})
			began := time.Now()
			err := upload(t, Options{})
			if err == nil || !strings.Contains(err.Error(), "no response within 10s") || time.Since(began) != roleTimeout {
				t.Errorf("%s: after %s: %v", env, time.Since(began), err)
			}
		})
	}
}

func TestFailingRefreshDelaysNoRequest(t *testing.T) {
	for _, hangs := range []bool{true, false} {
		startCloud(t, withPodIdentity)
		synctest.Test(t, func(t *testing.T) {
			var attempts atomic.Int64
			buckettest.SetDialer(t, func(context.Context, string, string) (net.Conn, error) {
				attempts.Add(1)
				if !hangs {
					return nil, net.ErrClosed
				}
				unread, _ := net.Pipe()
				return unread, nil
			})
			valid := credentials.Value{AccessKeyID: "valid", Expiration: time.Now().Add(time.Hour)}
			chain := &credentialChain{keys: credentials.NewEnvAWS(), role: &role{}, cached: valid}
			for range 60 {
				began := time.Now()
				if got, err := chain.Retrieve(); err != nil || got != valid || time.Since(began) > 0 {
					t.Fatalf("got the key %q, %v after %s", got.AccessKeyID, err, time.Since(began))
				}
				time.Sleep(time.Second)
			}
			time.Sleep(roleTimeout)
			if got := attempts.Load(); got < 5 || got > 6 {
				t.Errorf("a minute has %d attempts, want one for each %s", got, refreshInterval)
			}
		})
	}
}
