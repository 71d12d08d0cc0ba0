package main

import "testing"

func TestRevisionThatLeavesTheVolumeStopsAtOnePod(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, badFolder)
	w.run(60)
	w.wantLosses("evict " + lastDatanode)
	w.wantStatus(datanodesKey, "doesn't use the data on its volume")
	w.wantStatus(datanodesKey, "annotate pvc data-x-datanodes-2 metasrv.io/node-storage-")

	delete(w.claims[lastDatanode].Annotations, nodeStorageKey)
	w.run(60)
	w.wantLosses("evict x-datanodes-1")
}

func TestFolderThatIsEmptiedBetweenRolloutsStopsNoRollout(t *testing.T) {
	w := installed(t)
	w.claims[lastDatanode].Annotations[nodeStorageKey] = "v1 the-earlier-storage"
	w.run(10)
	w.upgrade(datanodeSet, "v2")
	w.settle()
	w.wantSize(datanodeSet, 3)
}
