// Package boltfile opens the bbolt files of a data folder.
//
// bbolt does not validate its files. It panics on an invalid page or page reference, sometimes in a
// background goroutine. If a bucket name is damaged, bbolt does not find the bucket, and the caller
// would create an empty one. So Check examines each file before bbolt opens it.
//
// Check reads all pages but no values, because callers protect their values with checksums.
package boltfile
