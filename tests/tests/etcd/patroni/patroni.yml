# The test replaces the names in braces.
scope: main
name: {name}

etcd3: {etcd3}

restapi:
  listen: 127.0.0.1:{api_port}
  connect_address: 127.0.0.1:{api_port}
  authentication:
    username: patroni
    password: "{password}"

watchdog:
  mode: "off"

bootstrap:
  dcs:
    # An election of debug builds on a busy machine can outlast the default retry_timeout of 10 s.
    # Patroni needs ttl >= loop_wait + 2 * retry_timeout.
    ttl: 42
    loop_wait: 2
    retry_timeout: 20
    # Replication may lag on a busy machine; that must not prevent a failover.
    maximum_lag_on_failover: 1073741824
    postgresql:
      use_pg_rewind: true
  initdb:
    - no-sync
    - wal-segsize: "1"

postgresql:
  listen: 127.0.0.1:{port}
  connect_address: 127.0.0.1:{port}
  bin_dir: {programs}
  data_dir: {folder}/data
  pgpass: {folder}/pgpass
  remove_data_directory_on_rewind_failure: true
  authentication:
    superuser:
      username: postgres
      password: "{password}"
    replication:
      username: replicator
      password: "{password}"
  pg_hba:
    - host all,replication all 127.0.0.1/32 scram-sha-256
  basebackup:
    - no-sync
    - checkpoint: fast
  parameters:
    fsync: "off"
    shared_buffers: 8MB
    # No files outside the test's folder.
    dynamic_shared_memory_type: mmap
    unix_socket_directories: {folder}
