package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These secrets are in the environment of the members, in their settings, or in the stored data.
const (
	storeKey, storePassword, storeToken = "AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI-EXAMPLEKEY", "session-of-the-store"
	proxyPassword                       = "the-password-of-the-endpoint"
	urlToken, urlPath                   = "the-token-in-a-url", "the-secret-path-of-a-hook"
	platformSecret                      = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	tablePassword, value                = "the-password-in-an-option", "a-value-that-is-private"
	proclaimed, dsn                     = "a-value-of-an-election", "the-password-in-an-attribute"
)

// Neither files nor the output of metactl have secrets. Only the state has the hashes of tokens,
// and values. A debug bundle has no part of them.
func TestSecretsStaySecret(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", storeKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", storePassword)
	t.Setenv("AWS_SESSION_TOKEN", storeToken)
	t.Setenv("AWS_ENDPOINT_URL", "http://ann:"+proxyPassword+"@127.0.0.1:1")
	file := filepath.Join(t.TempDir(), "platform")
	if err := os.WriteFile(file, []byte(platformSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startAuthCluster(t, "--log-level", "debug", "--platform-url", "http://127.0.0.1:1/"+urlPath+"?token="+urlToken, "--platform-secret-file", file,
		"--backup-to", "s3://bucket/folder")
	admin := c.metactl(bootstrapToken, "token", "create", "--role", "admin", "--name", "ann")
	reader := c.metactl(admin, "token", "create", "--role", "reader", "--name", "bob")
	c.refused(admin, `there is a token "bob" already`, "token", "create", "--role", "reader", "--name", "bob")
	// By mistake, a token takes the place of its name, or of the name of its file.
	c.refused(admin, "is a token", "token", "revoke", reader)
	c.refused(admin, "names are not secret", "token", "create", "--role", "reader", "--name", reader)
	c.refused(admin, "in place of the name of a file", "node", "list", "--token", "", "--token-file", reader)
	c.metactl(admin, "token", "list", "-o", "json")
	c.refused(reader, "bob (reader) may not call", "token", "list")
	c.refused(reader, "bob (reader) may not call", "kv", "put", "k", value)
	c.refused("metasrv_unknown-token", "the token is unknown", "node", "list")
	c.metactl(admin, "kv", "put", "k", value)
	c.refused(admin, "key is empty", "kv", "put", "", value)
	cl, err := client.New(client.Config{Endpoints: []string{c.leader().GRPC}, TLS: c.files, Token: admin, CallTimeout: waitLimit})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	create := &metasrvpb.CreateRequest{
		TableName: &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: "t"},
		TableInfo: []byte(tablePassword), Schema: &metasrvpb.TableSchema{
			Columns: []*metasrvpb.Column{
				{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING}, {Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP},
			},
			PrimaryKey: []string{"host"}, TimeIndex: "ts", Options: map[string]string{"password": tablePassword},
		},
	}
	if _, err := cl.Router().Create(t.Context(), create); !errors.Is(err, metasrv.ErrNoLiveDatanode) {
		t.Errorf("the creation of a table without datanodes ends with %v", err)
	}
	c.datanodes(cl, 1)
	if _, err := cl.Router().Create(t.Context(), create); err != nil {
		t.Error(err)
	}
	c.proclaim(cl)
	c.registerWithAttribute(cl)
	c.saveBundle(admin)
	c.metactl(admin, "token", "revoke", "bob")
	c.refused(reader, "the token is unknown or was revoked", "node", "list")
	c.metactl(admin, "member", "transfer-leader")
	c.metactl(admin, "snapshot", "save", filepath.Join(c.dir, "snapshot"))
	c.metactl(admin, "snapshot", "inspect", filepath.Join(c.dir, "snapshot"))
	c.metactl(admin, "audit")
	c.end()
	if err := os.WriteFile(filepath.Join(c.dir, "metactl"), c.said.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	// data says that the secret may be in the state, and in copies of it.
	type secret struct {
		name, text string
		data       bool
	}
	secrets := []secret{
		{"the bootstrap token", bootstrapToken, false}, {"the token of an admin", admin, false}, {"the token of a reader", reader, false},
		{"an unknown token", "metasrv_unknown-token", false}, {"the secret of the platform", platformSecret[6:], false},
		{"a password of a table", tablePassword, true}, {"a value", value, true},
		{"the value of an election", proclaimed, true}, {"an attribute of a node", dsn, true},
		{"the key of the store", storeKey, false}, {"the password of the store", storePassword, false}, {"the token of the store", storeToken, false},
		{"the password of an endpoint", proxyPassword, false}, {"a token in a URL", urlToken, false}, {"a secret path", urlPath, false},
	}
	for _, s := range secrets { // as bytes are written in JSON
		whole := len(s.text) / 3 * 3
		secrets = append(secrets, secret{s.name + " in base64", base64.StdEncoding.EncodeToString([]byte(s.text[:whole])), false})
	}
	for _, token := range []string{bootstrapToken, admin, reader} {
		hash := auth.Hash(token)
		secrets = append(secrets, secret{"the hash of a token", string(hash), true}, secret{"the hash of a token", hex.EncodeToString(hash), true},
			secret{"the hash of a token", base64.StdEncoding.EncodeToString(hash), false})
	}
	for _, m := range c.members {
		text, err := os.ReadFile(filepath.Join(filepath.Dir(c.files.Key), m.ID+".key"))
		if err != nil {
			t.Fatal(err)
		}
		block, _ := pem.Decode(text)
		secrets = append(secrets, secret{"a private key", string(block.Bytes), false}, secret{"a private key", strings.Split(string(text), "\n")[1], false})
	}
	files := 0
	err = filepath.WalkDir(c.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		files++
		content, err := os.ReadFile(path)
		inData := filepath.Dir(path) != c.dir || filepath.Base(path) == "snapshot"
		for _, s := range secrets {
			if bytes.Contains(content, []byte(s.text)) && (!s.data || !inData) {
				t.Errorf("%s has %s", path, s.name)
			}
		}
		return err
	})
	if err != nil || files < 3*4+2 {
		t.Errorf("%d files were searched, %v", files, err)
	}
	for _, m := range c.members { // the search would find nothing in empty files
		if !strings.Contains(m.log(t), "level=DEBUG") {
			t.Errorf("%s has no debug log", m.ID)
		}
	}
}

// proclaim stores a value with an election.
func (c *authCluster) proclaim(cl *client.Client) {
	c.t.Helper()
	h, err := cl.OpenHolder(c.t.Context(), client.HolderConfig{Name: "candidate"})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = h.Close(c.t.Context()) })
	if _, err := h.Campaign(c.t.Context(), "office", []byte(proclaimed)); err != nil {
		c.t.Fatal(err)
	}
}

// registerWithAttribute registers a frontend that shares a secret with other nodes.
func (c *authCluster) registerWithAttribute(cl *client.Client) {
	c.t.Helper()
	ctx, end := context.WithCancel(c.t.Context())
	registered := make(chan struct{}, 1)
	task := client.NewHeartbeatTask(cl, client.HeartbeatConfig{
		Peer:     &metasrvpb.Peer{Id: 100, Addr: "127.0.0.1:10100"},
		NodeInfo: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND, Attrs: map[string]string{"dsn": dsn}},
		OnRegistered: func(uint64) {
			select {
			case registered <- struct{}{}:
			default:
			}
		},
	})
	ended := make(chan error, 1)
	go func() { ended <- task.Run(ctx) }()
	select {
	case <-registered:
	case err := <-ended:
		c.t.Errorf("the frontend ended: %v", err)
	}
	end()
}

// saveBundle unpacks a debug bundle beside the logs of the members, so that it is searched, too.
func (c *authCluster) saveBundle(token string) {
	c.t.Helper()
	archive := filepath.Join(c.t.TempDir(), "bundle.tar.gz")
	for range 5 { // a member leaves out what takes it too long, as on a busy machine
		said := c.said.Len()
		_ = os.Remove(archive)
		c.metactl(token, "debug", "bundle", "--duration", "100ms", "--output", archive)
		if !bytes.Contains(c.said.Bytes()[said:], []byte("missing")) {
			break
		}
	}
	f, err := os.Open(archive)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()
	names := map[string]bool{}
	for r := tar.NewReader(unzip(c.t, f)); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			c.t.Fatal(err)
		}
		var from io.Reader = r
		if strings.HasSuffix(header.Name, ".pprof") {
			from = unzip(c.t, r)
		}
		content, err := io.ReadAll(from)
		if err != nil {
			c.t.Fatal(err)
		}
		_, name, _ := strings.Cut(header.Name, "/")
		names[name] = len(content) > 0
		// Members can't always be compared: one may have just applied something.
		if strings.HasSuffix(name, ".error.txt") && name != "cluster/hashes.json.error.txt" {
			c.t.Errorf("%s: %s", name, content)
		}
		if err := os.WriteFile(filepath.Join(c.dir, "bundle-"+strings.ReplaceAll(name, "/", "-")), content, 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, want := range []string{
		"log.txt", "config.toml", "metrics.txt", "system.json", "goroutines.txt", "goroutines.pprof", "heap.pprof", "cpu.pprof", "mutex.pprof",
	} {
		for _, m := range c.members {
			if !names[m.ID+"/"+want] {
				c.t.Errorf("the bundle lacks %s of %s", want, m.ID)
			}
		}
	}
	for _, want := range []string{"status.json", "nodes.json", "locks.json", "audit.json"} {
		if !names["cluster/"+want] {
			c.t.Errorf("the bundle lacks %s", want)
		}
	}
}

func unzip(t *testing.T, r io.Reader) io.Reader {
	t.Helper()
	zip, err := gzip.NewReader(r)
	if err != nil {
		t.Fatal(err)
	}
	return zip
}
