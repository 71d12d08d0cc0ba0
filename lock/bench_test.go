package lock_test

import (
	"testing"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// BenchmarkRequeue withdraws the first of many claims, and then claims the last place for the same
// holder.
func BenchmarkRequeue(b *testing.B) {
	for name, claims := range map[string]int{"100 claims": 100, "10,000 claims": 10_000} {
		b.Run(name, func(b *testing.B) {
			c := newCluster()
			line := make([]uint64, claims)
			take := func(i int) {
				if _, err := c.claim(&storagepb.Claim{Kind: locks, Name: []byte("x"), Holder: line[i]}); err != nil {
					b.Fatal(err)
				}
			}
			for i := range line {
				holder, err := c.open()
				if err != nil {
					b.Fatal(err)
				}
				line[i] = holder
				take(i)
			}
			for n := 0; b.Loop(); n++ {
				if err := c.withdraw(locks, "x", line[n%claims]); err != nil {
					b.Fatal(err)
				}
				take(n % claims)
			}
		})
	}
}
