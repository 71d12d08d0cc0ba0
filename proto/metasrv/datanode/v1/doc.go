// Package datanodepb has the optional protocols of datanodes: requests for rows, and replication.
package datanodepb
