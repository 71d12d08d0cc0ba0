package zones

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/devtools/keyhttp"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var (
	binDir   = flag.String("bin", "", "the folder with metasrv, metactl, kv, tsdb and keyclient")
	keep     = flag.Bool("keep", false, "describe each cluster and keep its logs, also if its test passes")
	duration = flag.Duration("duration", 20*time.Second, "the length of TestDistanceAndLossDisturbNothing")
)

// clientCommand is the first argument with which the test program runs as a client.
const clientCommand = "client"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == clientCommand {
		if err := runClient(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(hosts.Main(m))
}

// runClient creates the table of examples/kv, or serves its rows and the keys of metasrv with
// package keyhttp.
func runClient(args []string) error {
	var cfg replicated.Config
	flags := flag.NewFlagSet(clientCommand, flag.ExitOnError)
	cfg.RegisterFlags(flags)
	cfg.RegisterTLSFlags(flags)
	regions := flags.Uint("create", 0, "only create the table, with this many regions")
	if err := flags.Parse(args); err != nil {
		return err
	}
	db, err := cfg.NewClient()
	if err != nil {
		return err
	}
	defer db.Close()
	if *regions > 0 {
		table := frontend.KeyValueTable(tableName, uint32(*regions), 3)
		table.MinInSyncReplicas = 2
		return db.CreateTable(context.Background(), table)
	}
	mux := http.NewServeMux()
	keyhttp.Handle(mux, "metadata", metadataStore{db.Metasrv().Store()})
	keyhttp.Handle(mux, "rows", rowStore{db})
	server := http.Server{Addr: clientAddr, Handler: mux, ReadHeaderTimeout: time.Minute}
	return server.ListenAndServe()
}

type metadataStore struct{ keys metasrvpb.StoreClient }

func (s metadataStore) Write(ctx context.Context, key, value string) error {
	_, err := s.keys.Put(ctx, &metasrvpb.PutRequest{Key: []byte(key), Value: []byte(value)}, client.Once())
	return err
}

func (s metadataStore) Read(ctx context.Context, key string) (string, error) {
	response, err := s.keys.Range(ctx, &metasrvpb.RangeRequest{Key: []byte(key)})
	if len(response.GetKvs()) == 0 {
		return "", err
	}
	return string(response.GetKvs()[0].GetValue()), nil
}

type rowStore struct{ db *replicated.Client }

func (s rowStore) Write(ctx context.Context, key, value string) error {
	_, err := s.db.Write(ctx, tableName, key, []byte(value))
	return err
}

func (s rowStore) Read(ctx context.Context, key string) (string, error) {
	value, err := s.db.Read(ctx, tableName, key, nil)
	return string(value), err
}
