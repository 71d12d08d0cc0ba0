// Package shared builds datanodes whose regions are in a shared store, such as an S3 bucket.
package shared
