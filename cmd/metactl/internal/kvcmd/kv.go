// Package kvcmd implements "metactl kv", which reads, writes and watches keys.
package kvcmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// keyRangeFlags holds the --prefix and --from-key flags, which extend a KEY argument to a key
// range.
type keyRangeFlags struct {
	prefix, fromKey bool
}

func (r *keyRangeFlags) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&r.prefix, "prefix", false, "all keys that begin with KEY")
	cmd.Flags().BoolVar(&r.fromKey, "from-key", false, "all keys from KEY on")
	cmd.MarkFlagsMutuallyExclusive("prefix", "from-key")
}

// bounds returns the range of keys that the arguments and the flags select.
func (r *keyRangeFlags) bounds(args []string) (key, end []byte, err error) {
	key = []byte(args[0])
	switch {
	case len(args) == 2 && (r.prefix || r.fromKey):
		return nil, nil, usage.Errorf("END can't be given together with --prefix or --from-key")
	case len(args) == 2:
		end = []byte(args[1])
	case r.prefix:
		key, end = client.Prefix(args[0])
	case r.fromKey:
		end = []byte{0}
	}
	if len(key) == 0 && len(end) == 0 {
		return nil, nil, usage.Errorf(`KEY is empty; for all keys: "" --prefix`)
	}
	return key, end, nil
}

// New returns the command "metactl kv".
func New(env *ctl.Env) *cobra.Command {
	return usage.Group("kv", "Keys and values that the database or an operator stores in metasrv",
		kvGetCommand(env), kvPutCommand(env), kvDelCommand(env), kvTxnCommand(env), kvWatchCommand(env))
}

func keyArgs() cobra.PositionalArgs {
	return usage.Args(cobra.RangeArgs(1, 2), "a key, and optionally the end of a range")
}

func kvGetCommand(env *ctl.Env) *cobra.Command {
	var r keyRangeFlags
	req, valuesOnly := &metasrvpb.RangeRequest{}, false
	cmd := &cobra.Command{
		Use: "get KEY [END]", Args: keyArgs(),
		Short: "Print keys with their values",
		Example: `  metactl kv get config/retention
  metactl kv get config/ --prefix --keys-only`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Key, req.RangeEnd, err = r.bounds(args); err != nil {
				return err
			}
			req.Header = env.ReadHeader()
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewStoreClient, metasrvpb.StoreClient.Range, req,
				func(w *output.Printer, resp *metasrvpb.RangeResponse) { printRangeResponse(w, resp, req, valuesOnly) })
		},
	}
	r.addFlags(cmd)
	cmd.Flags().Int64Var(&req.Limit, "limit", 0, "`N` maximum number of keys to print; 0: all")
	cmd.Flags().BoolVar(&req.KeysOnly, "keys-only", false, "print no values")
	cmd.Flags().BoolVar(&req.CountOnly, "count-only", false, "print only the number of keys")
	cmd.Flags().BoolVar(&valuesOnly, "print-value-only", false, "print no keys")
	return cmd
}

func printRangeResponse(w *output.Printer, resp *metasrvpb.RangeResponse, req *metasrvpb.RangeRequest, valuesOnly bool) {
	if req.CountOnly {
		w.Printf("%d\n", resp.Count)
		return
	}
	for _, pair := range resp.Kvs {
		printKeyValue(w, pair, req.KeysOnly, valuesOnly)
	}
}

// printKeyValue prints the key and the value on separate lines.
func printKeyValue(w *output.Printer, pair *metasrvpb.KeyValue, keysOnly, valuesOnly bool) {
	if !valuesOnly {
		w.PrintKey(pair.GetKey())
	}
	if !keysOnly {
		w.PrintValue(pair.GetValue())
	}
}

func kvPutCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.PutRequest{}
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "put KEY [VALUE]", Args: usage.Args(cobra.RangeArgs(1, 2), "a key and a value"),
		Short:   "Write a key; without VALUE, read the value from standard input",
		Example: "  metactl kv put config/retention 30d\n  metactl kv put deploy/frozen yes --ttl 1h",
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Key = []byte(args[0])
			if len(args) == 2 {
				req.Value = []byte(args[1])
			} else {
				value, err := readInput(env, "the value")
				if err != nil {
					return err
				}
				req.Value = value
			}
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				if cmd.Flags().Changed("ttl") {
					if req.Holder, err = openKeyHolder(ctx, c, ttl); err != nil {
						return err
					}
				}
				resp, err := c.Store().Put(ctx, req, client.Once())
				if err != nil {
					return err
				}
				return env.PrintResponse(resp, func(w *output.Printer) { printPutResponse(w, resp) })
			})
		},
	}
	cmd.Flags().BoolVar(&req.PrevKv, "prev-kv", false, "also print the replaced pair")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "`DURATION` after which the key is deleted, from 500ms to 24h")
	cli.AcceptReadableDurations(cmd.Flags())
	return cmd
}

// readInput reads all of standard input. On a terminal, it prints a prompt first.
func readInput(env *ctl.Env, what string) ([]byte, error) {
	if env.Interactive {
		env.Err.Printf("Type %s, and end it with Ctrl-D:\n", what)
	}
	b, err := io.ReadAll(env.In)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", what, err)
	}
	return b, nil
}

func printPutResponse(w *output.Printer, resp *metasrvpb.PutResponse) {
	w.Printf("OK\n")
	if resp.GetPrevKv() != nil {
		printKeyValue(w, resp.GetPrevKv(), false, false)
	}
}

func kvDelCommand(env *ctl.Env) *cobra.Command {
	var r keyRangeFlags
	req := &metasrvpb.DeleteRangeRequest{}
	cmd := &cobra.Command{
		Use: "del KEY [END]", Aliases: []string{"delete", "rm"}, Args: keyArgs(),
		Short:   "Delete keys, and print their number",
		Example: "  metactl kv del config/retention --prev-kv",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Key, req.RangeEnd, err = r.bounds(args); err != nil {
				return err
			}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewStoreClient, metasrvpb.StoreClient.DeleteRange, req, printDeleteResponse)
		},
	}
	r.addFlags(cmd)
	cmd.Flags().BoolVar(&req.PrevKv, "prev-kv", false, "also print the deleted pairs")
	return cmd
}

func printDeleteResponse(w *output.Printer, resp *metasrvpb.DeleteRangeResponse) {
	w.Printf("%d\n", resp.GetDeleted())
	for _, pair := range resp.GetPrevKvs() {
		printKeyValue(w, pair, false, false)
	}
}

func kvWatchCommand(env *ctl.Env) *cobra.Command {
	var r keyRangeFlags
	req := &metasrvpb.WatchRequest{}
	cmd := &cobra.Command{
		Use: "watch KEY [END]", Args: keyArgs(),
		Short: "Print the changes of keys until interrupted",
		Long: `Print the changes of keys until interrupted, from now on or from a revision on.

The watch goes on at other members where one fails, and shows each change once and in order. A revision that the
cluster no longer remembers returns the current state, each pair as PRESENT.`,
		Example: "  metactl kv watch config/ --prefix",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Key, req.RangeEnd, err = r.bounds(args); err != nil {
				return err
			}
			req.ChangesOnly = req.StartRevision == 0
			return kvWatch(cmd.Context(), env, req)
		},
	}
	r.addFlags(cmd)
	cmd.Flags().Uint64Var(&req.StartRevision, "rev", 0, "`REVISION` first revision to show; 0: only new changes")
	cmd.Flags().BoolVar(&req.PrevKv, "prev-kv", false, "also print the pair before each change")
	return cmd
}

func kvWatch(ctx context.Context, env *ctl.Env, req *metasrvpb.WatchRequest) error {
	err := env.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return c.WatchStore(ctx, req, func(u client.Update[*metasrvpb.WatchEvent]) error {
			for _, e := range u.Events {
				if err := env.PrintResponse(e, func(w *output.Printer) { printWatchEvent(w, e) }); err != nil {
					return err
				}
			}
			return nil
		})
	})
	if ctx.Err() != nil {
		return nil // an interruption is the normal end of this command
	}
	return err
}

func printWatchEvent(w *output.Printer, e *metasrvpb.WatchEvent) {
	kind := map[metasrvpb.WatchEvent_Type]string{
		metasrvpb.WatchEvent_TYPE_PUT: "PUT", metasrvpb.WatchEvent_TYPE_DELETE: "DELETE", metasrvpb.WatchEvent_TYPE_PRESENT: "PRESENT",
	}[e.GetType()]
	w.Printf("%s\n", kind)
	if e.GetPrevKv() != nil {
		printKeyValue(w, e.GetPrevKv(), false, false)
	}
	printKeyValue(w, e.GetKv(), e.GetType() == metasrvpb.WatchEvent_TYPE_DELETE, false)
}

func kvTxnCommand(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "txn", Args: usage.NoArgs(),
		Short: "Execute a transaction that is read from standard input",
		Long: `Executes a transaction that is read from standard input. It has three parts, with an empty line between them: comparisons,
the commands to execute if all comparisons hold, and the commands to execute otherwise.

A comparison is mod("KEY"), create("KEY"), version("KEY") or value("KEY"), then an operator (=, !=, <, >), and a "NUMBER" or
"VALUE". A key that doesn't exist has the revisions and the version 0. A command is get, put or del, with the same flags as
"metactl kv get", "put" and "del", except --ttl.`,
		Example: `  printf '%s\n' 'version("lock") = "0"' '' 'put lock mine' '' 'get lock' | metactl kv txn`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := readInput(env, "the transaction")
			if err != nil {
				return err
			}
			req, err := parseTxn(string(text))
			if err != nil {
				return err
			}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewStoreClient, metasrvpb.StoreClient.Txn, req, printTxnResponse)
		},
	}
}

func printTxnResponse(w *output.Printer, resp *metasrvpb.TxnResponse) {
	w.Printf("%s\n", map[bool]string{true: "SUCCESS", false: "FAILURE"}[resp.GetSucceeded()])
	for _, r := range resp.GetResponses() {
		w.Printf("\n")
		switch {
		case r.GetPut() != nil:
			printPutResponse(w, r.GetPut())
		case r.GetDeleteRange() != nil:
			printDeleteResponse(w, r.GetDeleteRange())
		default:
			for _, pair := range r.GetRange().GetKvs() {
				printKeyValue(w, pair, false, false)
			}
		}
	}
}
