package frontend_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestLimitsReachTheClients(t *testing.T) {
	s := start(t, 1)
	wantError := func(statement, text string) {
		t.Helper()
		if _, err := tryQuery(s.db, statement); !strings.Contains(fmt.Sprint(err), text) {
			t.Errorf("%.80s: %v, want %s", statement, err, text)
		}
	}
	s.exec("CREATE TABLE m (host VARCHAR(9), ts TIMESTAMP, v LONGTEXT, PRIMARY KEY (host, ts)) " +
		"COMMENT 'max_wcu_per_second=1 max_rcu_per_second=1' PARTITION BY HASH (host) PARTITIONS 4")
	for _, option := range []string{"max_wcu_per_second=0", "max_rcu_per_second=1.5", "max_wcus_per_second=5", "max_wcu_per_second=1,000"} {
		wantError("ALTER TABLE m COMMENT '"+option+"'", "COMMENT: ")
	}
	// The row leaves a debt of many minutes.
	for _, statement := range []string{"INSERT INTO m VALUES ('a', '2026-01-01', repeat('x', 2000000))", "SELECT v FROM m WHERE host = 'a'"} {
		s.eventually("a refusal of "+statement, func() bool {
			_, err := tryQuery(s.db, statement)
			return err != nil
		})
		wantError(statement, "Error 1226")
	}
	wantError("SELECT count(*) FROM m", "max_rcu_per_second=1: retry in")
	const manyRegions = "INSERT INTO m (host, ts) VALUES ('b', now()), ('c', now()), ('d', now()), ('e', now()), ('f', now())"
	wantError(manyRegions, "Error 1226")
	resp, err := http.Post(s.http+"/write?db=public", "text/plain", strings.NewReader(`m,host=b v="x"`))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusTooManyRequests || len(resp.Header.Get("Retry-After")) < 3 {
		t.Errorf("line protocol gets %s with %v", resp.Status, resp.Header)
	}

	s.exec("ALTER TABLE m COMMENT 'max_rcu_per_second=unlimited'")
	s.eventually("reads have no limit", func() bool {
		_, err := tryQuery(s.db, "SELECT count(*) FROM m")
		return err == nil
	})
	s.expect("SELECT host FROM m", "a")
	if got := s.query("SHOW CREATE TABLE m"); !strings.Contains(got, "max_wcu_per_second=1") {
		t.Errorf("the write limit is missing in %s", got)
	}
}

// Each region's part of a statement exceeds the burst, so the first part always refuses the second.
func TestLimitedWritesAreStoredWholeOrNotAtAll(t *testing.T) {
	s := start(t, 1)
	s.exec("CREATE TABLE m (id INT PRIMARY KEY, v LONGTEXT) COMMENT 'max_wcu_per_second=100' " +
		"PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (0), PARTITION b VALUES LESS THAN (MAXVALUE))")
	stored := 0
	s.eventually("a refusal", func() bool {
		_, err := tryQuery(s.db, fmt.Sprintf("INSERT INTO m VALUES (%d, repeat('x', 130000)), (-%[1]d, repeat('x', 130000))", stored+1))
		if err == nil {
			stored++
		} else if !strings.Contains(err.Error(), "Error 1226") {
			t.Fatal(err)
		}
		return err != nil
	})
	s.expect("SELECT count(*) FROM m", fmt.Sprint(2*stored))
}
