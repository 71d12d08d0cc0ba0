package lock

import "github.com/metasrv/metasrv/raftfsm/state"

// AttachSince is the command version from which keys can be attached to holders.
const AttachSince = 4

// attachedPrefix is the prefix of the index of attached keys: "<prefix><holder>/<state key>".
const attachedPrefix = "holder_key/"

func attachedPrefixOf(holder uint64) string { return state.IDKey(attachedPrefix, holder) + "/" }

// Attach has a key of the state deleted by the command that ends holder. It returns
// ErrHolderNotFound if the holder has ended. The owner of the key must call Detach when it deletes
// the key.
func Attach(tx state.Tx, holder uint64, key string) error {
	if _, err := Holder(tx, holder); err != nil {
		return err
	}
	tx.Put(attachedPrefixOf(holder)+key, []byte{1})
	return nil
}

// Detach reverses Attach. It does nothing if holder is 0.
func Detach(tx state.Tx, holder uint64, key string) {
	if holder != 0 {
		tx.Delete(attachedPrefixOf(holder) + key)
	}
}

// deleteAttachedKeys deletes the index entries with the given prefix, and the keys that they name.
func deleteAttachedKeys(tx state.Tx, prefix string) {
	skip := len(attachedPrefixOf(0))
	for entry := range tx.Ascend(prefix, prefixEnd(prefix)) {
		tx.Delete(entry)
		tx.Delete(entry[skip:])
	}
}
