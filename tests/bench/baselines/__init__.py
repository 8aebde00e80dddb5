"""What Quorate is measured against: a client of etcd, and HTTP with a fixed reply."""
