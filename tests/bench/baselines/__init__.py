"""What Quorate is measured against: a client of etcd, a bare replica set, and HTTP with a fixed reply."""
