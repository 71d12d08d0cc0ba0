package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/doctest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// shownTime is the moment of the damage in docs/backup.md.
var shownTime = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d`)

// backupGuideFunctions start a cluster with some datanodes on empty folders, and destroy it.
const backupGuideFunctions = `
export METACTL_ENDPOINTS=127.0.0.1:${port[7101]}
db="kv -metasrv $METACTL_ENDPOINTS"
start() {
  metasrv dev --data-dir machines/m --grpc-addr $METACTL_ENDPOINTS --http-addr 127.0.0.1:${port[7301]} 2>> m.log &
  pids=$!
  for i in "$@"; do
    $db -id $i -addr 127.0.0.1:${port[740$i]} -dir machines/d$i serve 2>> d$i.log &
    pids="$pids $!"
  done
  until [ "$(metactl node list 2> /dev/null | grep -c live)" = $# ]; do sleep 0.2; done
}
destroy() { kill -9 $pids; wait $pids 2> /dev/null; rm -r machines; }
mkdir backups`

// The commands of the first tasks in docs/backup.md bring the rows back.
func TestBackupGuide(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	shell, _ := startTutorialShell(t)
	run := func(command, want string) {
		t.Helper()
		if output, code := shell.Run("{ " + command + "\n} 2>&1"); code != 0 || !hasLines(output, want) {
			t.Fatalf("%s\nexits with %d after:\n%s\nwant:\n%s", command, code, output, want)
		}
	}
	blocks := doctest.Blocks(t, "../../docs/backup.md", "console")
	var damagedAt time.Time
	runNextBlock := func() {
		t.Helper()
		for _, step := range tutorialStep.FindAllStringSubmatch(blocks[0], -1) {
			command := shownTime.ReplaceAllString(step[1], damagedAt.Format(time.RFC3339Nano))
			run(strings.ReplaceAll(command, "/mnt/backups", "backups"), step[2])
		}
		blocks = blocks[1:]
	}
	wantRows := func(table, apple string) {
		t.Helper()
		run(fmt.Sprintf("$db get %s apple && $db get %[1]s pear", table), apple+"\ngreen\n")
	}

	shell.Run(backupGuideFunctions)
	run("start 1 2 3 && $db create orders && $db put orders apple red && $db put orders pear green", "")
	runNextBlock()
	damagedAt = time.Now().Add(time.Millisecond)
	run("$db put orders apple rotten && metactl table backup orders --to backups", "")

	runNextBlock()
	wantRows("orders_old", "red")
	wantRows("orders", "rotten")
	runNextBlock()
	wantRows("orders", "red")

	run("$db put orders apple ripe && metactl table backup --all --to backups --keep 2", strings.Repeat("deleted backup …\n", 3))
	run("destroy; start 1 2 3 4", "")
	runNextBlock()
	wantRows("orders", "ripe")
	wantRows("orders_old", "red")
	if len(blocks) > 0 {
		t.Errorf("the test doesn't run:\n%s", blocks[0])
	}
}
