// Package kithistory checks that a database on package replicated is linearizable under faults. It
// runs real processes, and has only tests. make kit-history runs them on examples/pebble.
// make shared-storage runs examples/kv on an S3 server, and make upgrade on a store in a folder.
// make release-history changes between the two releases of package disputed.
// make kit-soak checks the cost of routine work on small disks. make rolling-restart measures it.
//
// The datanode has the command line of examples/kv. A write puts its value, and an empty value
// deletes the key. "\xff"+old+"\xff"+new is a compare-and-set, which is refused on a mismatch.
// The query "sleep DURATION" is a slow get. examples/pebble runs it beside writes, and ends it with
// its caller. Package disputed does neither, and examples/kv doesn't sleep.
//
// Each datanode has its own ext4 image. A power cut shuts that file system down without a flush, as
// xfstests does, so all files lose the data that was not synced. That needs root. It doesn't tear
// sectors, and it may miss a missing sync of a folder, because a sync of any file can commit the
// whole journal of ext4.
package kithistory
