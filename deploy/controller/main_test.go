package main

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/internal/release"
)

const requiredFlags = "--namespace ns --name x --revision 1 --endpoints 127.0.0.1:1 --members 3 "

func TestControllerRefusesBadFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--name=":                         "are required",
		"--members 2":                     "odd number",
		"--members -1":                    "odd number",
		"--datanodes -1":                  "negative",
		"--datanodes 3 --min-datanodes 3": "--max-datanodes",
		"--interval 0s":                   "positive",
		"--ca-secret ca":                  "together",
		"--state-quota much":              "state-quota",
		"--drop-retention -1h":            "negative",
		"--min-in-sync-replicas 0":        "at least 1",
		"extra":                           "unexpected argument",
	} {
		if _, err := parseFlags(strings.Fields(requiredFlags+flags), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", flags, err, want)
		}
	}
}

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		var out strings.Builder
		if code := run([]string{arg}, &out, io.Discard); code != 0 || out.String() != "metasrv-controller "+release.Describe()+"\n" {
			t.Errorf("%s exits with %d, and prints %q", arg, code, &out)
		}
	}
}

// An upgrade that changes nothing keeps the controller's pod. helm --wait must then still fail
// for a lost cluster.
func TestControllerIsReadyOnlyWhileAllIsAsWanted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installed(t)
		w.cfg.interval = time.Hour
		var (
			log   strings.Builder
			ready atomic.Bool
			codes []int
		)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := w.controller()
		c.log = slog.New(slog.NewTextHandler(&log, nil))
		c.dial = func(ctx context.Context) (metasrvClient, error) {
			w.clusterID = []uint64{8, 7, 8, 8}[len(codes)]
			response := httptest.NewRecorder()
			c.handler(&ready).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/readyz", nil))
			if codes = append(codes, response.Code); len(codes) == 4 {
				cancel()
			}
			return w.dial(ctx)
		}
		c.loop(ctx, &ready)
		if [4]int(codes) != [4]int{503, 503, 200, 503} || strings.Count(log.String(), "first round done") != 1 {
			t.Errorf("/readyz before each round: %v; log:\n%s", codes, &log)
		}
	})
}
