"""A key-value datanode for metasrv. Run it on Linux as: python datanode.py ID ADDR DIR METASRV[,METASRV...]
Names in [brackets] are rules of docs/datanode-protocol.md. With one thread, code between two awaits is one step.
Limits: all data is in one file, and the node won't start if that is damaged. Each write rewrites the file and sends
the whole log. A region takes one write at a time, and waits poll. There is no TLS, and none of the optional parts."""
import asyncio, fcntl, gzip, itertools, json, logging, os, pathlib, pickle, re, secrets, sys, time, uuid
import grpc
from metasrv.datanode.v1 import datanode_pb2, datanode_pb2_grpc
from metasrv.v1 import heartbeat_pb2, heartbeat_pb2_grpc

LEADER, FOLLOWER, LEARNER = 1, 2, 3  # REPLICA_ROLE_*
INSTRUCTIONS = ("promote_region", "demote_region", "catch_up_region", "add_learner", "open_region", "drop_region")
FATAL_REASONS = re.compile(b"STALE_INCARNATION|NODE_ID_TAKEN|NODE_REMOVED")
POLL_SECONDS = 0.01

class Replica:
    def __init__(self, replica_id, config, table):
        self.id, self.region, self.table, self.epoch, self.version = replica_id, config.region_id, table, -1, -1
        self.log, self.resigned_epoch = [], 0  # Each entry is [epoch, write_id, key, value], with the bytes in hex.
        self.configure(config)

    def configure(self, config, demote=False):
        if (config.leader_epoch, config.conf_version) > (self.epoch, self.version):
            self.awaited = {m.replica_id for m in config.replicas if m.in_sync}  # Grows by those that we ask to add.
            self.wanted = None  # The in-sync set that we ask for.
        self.acked = {}  # The log length of each other replica that responds.
        self.others = {m.replica_id: m.peer for m in config.replicas if m.replica_id != self.id}
        learner = any(m.learner for m in config.replicas if m.replica_id == self.id)
        self.role = LEADER if config.leader_replica_id == self.id else LEARNER if learner else FOLLOWER
        self.config, self.epoch, self.version = config, config.leader_epoch, config.conf_version
        self.demoted = (demote or self.epoch == self.resigned_epoch) and self.role == LEADER

    def append(self, write_id, key, value):
        """Overwritten entries lose their values. That is safe because a log is only ever sent and stored whole."""
        self.log = [[*entry[:3], ""] if entry[2] == key else entry for entry in self.log]
        self.log.append([self.epoch, write_id, key, value])

    def position(self, length):
        return dict(log_sequence=length, log_epoch=self.log[length - 1][0] if length else 0)

    def report(self, request):
        ids = dict(region_id=self.region, replica_id=self.id, leader_epoch=self.epoch, conf_version=self.version)
        stat = request.region_stats.add(**ids, **self.position(len(self.log)), role=self.role, demoted=self.demoted)
        if self.role == LEADER:
            for other in self.others:
                stat.replica_states.add(replica_id=other, **self.position(self.acked.get(other, 0)),
                                        caught_up=other in self.awaited or self.acked.get(other) == len(self.log))
            if self.wanted:
                request.in_sync_changes.add(**ids, in_sync_replica_ids=sorted(self.wanted))

class Node(datanode_pb2_grpc.DatanodeServicer):
    def __init__(self, node_id, addr, folder):
        """[identity] Lock the folder and load it. Forget what others have acknowledged: the disk may be an old copy."""
        self.id, self.addr, self.nonce, self.incarnation, self.interval = node_id, addr, secrets.randbits(63), 0, 1
        self.leased, self.replies, self.descriptions = {}, [], []
        os.makedirs(folder, exist_ok=True)
        self.folder, self.path = os.open(folder, os.O_RDONLY), pathlib.Path(folder, "state")
        fcntl.flock(self.folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
        self.uuid, self.cluster_id, self.replicas = str(uuid.uuid4()), 0, {}
        if self.path.exists():
            self.uuid, self.cluster_id, self.replicas = pickle.loads(gzip.decompress(self.path.read_bytes()))
        for replica in self.replicas.values():
            replica.acked.clear()
        self.save()

    def save(self):
        """[durability] Sync all state to disk, or end the process. gzip adds a checksum."""
        try:
            with open(os.open(f"{self.path}.new", os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_SYNC, 0o600), "wb") as f:
                f.write(gzip.compress(pickle.dumps((self.uuid, self.cluster_id, self.replicas)), compresslevel=1))
            os.replace(f"{self.path}.new", self.path)
            os.fsync(self.folder)
        except OSError:
            logging.exception("can't store the state")
            os._exit(1)

    def execute(self, instruction):
        """[instruction] Execute it, or note its error for the next heartbeat. [keep-data] Only drop_region deletes."""
        kind = instruction.WhichOneof("instruction")
        body = getattr(instruction, kind) if kind else None
        config = getattr(body, "config", body)  # drop_region has the region and its versions in its own fields.
        region, replica_id = getattr(config, "region_id", 0), getattr(body, "replica_id", 0)
        replica, ids = self.replicas.get(region), dict(region_id=region, replica_id=replica_id)
        if kind not in INSTRUCTIONS:
            self.replies.append(dict(ids, error="unknown instruction"))
        elif replica and (replica.id != replica_id
                          or (replica.epoch, replica.version) > (config.leader_epoch, config.conf_version)):
            self.replies.append(dict(ids, error="the node has another or a newer replica"))
        elif kind == "drop_region":
            self.replicas.pop(region, None)
        elif kind == "add_learner":
            self.replicas.setdefault(region, Replica(replica_id, config, body.table))
        elif not replica:
            self.replies.append(dict(ids, error="no such replica"))
        elif kind != "open_region":
            replica.configure(config, demote=kind == "demote_region")
        self.save()

    async def requests(self, sent):
        """[heartbeat] Yield the requests of a stream. [lease] Remember the time and the leaders of each one."""
        node = dict(role="NODE_ROLE_DATANODE", keeps_leases=True, storage_uuid=self.uuid, registration_nonce=self.nonce)
        for sequence in itertools.count(1):
            request = heartbeat_pb2.HeartbeatRequest(
                header=dict(cluster_id=self.cluster_id), peer=dict(id=self.id, addr=self.addr), sequence=sequence,
                incarnation=self.incarnation, node=node if sequence == 1 else None, describes=True, full_report=True,
                lease_sequence=self.lease_sequence, instruction_replies=self.replies, descriptions=self.descriptions)
            for replica in self.replicas.values():
                replica.report(request)
            self.replies, self.descriptions, start = [], [], time.clock_gettime(time.CLOCK_BOOTTIME)
            sent[sequence] = start, [r for r in request.region_stats if r.role == LEADER and not r.demoted]
            yield request
            while time.clock_gettime(time.CLOCK_BOOTTIME) < start + self.interval:  # A response may change it.
                await asyncio.sleep(POLL_SECONDS)

    def receive(self, response, sent):
        """Handle a heartbeat response: [identity], [lease], [instruction] and [describe]."""
        if not self.cluster_id:
            self.cluster_id = response.header.cluster_id
            self.save()
        self.incarnation = response.incarnation or self.incarnation
        self.interval = response.heartbeat_interval_ms / 1000 or self.interval
        if response.lease_ms > 0 and response.sequence in sent:
            self.lease_sequence, (start, leaders) = response.sequence, sent[response.sequence]
            for earlier in range(min(sent), response.sequence):
                del sent[earlier]
            ungranted = {(r.region_id, r.replica_id) for r in response.ungranted}
            self.leased = {(r.region_id, r.replica_id, r.leader_epoch): start + response.lease_ms / 1000
                           for r in leaders if (r.region_id, r.replica_id) not in ungranted}
        for payload in response.payload:
            self.execute(heartbeat_pb2.Instruction.FromString(payload))
        for table in response.describe:
            found = [r for r in self.replicas.values() if r.region >> 32 == table.table_id]
            self.descriptions.append(dict(table_id=table.table_id, definition=found[0].table if found else None,
                                          replicas=[dict(replica_id=r.id, config=r.config) for r in found]))
        if response.protocol_error:
            logging.error("protocol error: %s", response.protocol_error)

    async def heartbeat(self, members):
        for member in itertools.cycle(members):
            sent, self.lease_sequence = {}, 0
            async with grpc.aio.insecure_channel(member) as channel:
                stream = heartbeat_pb2_grpc.HeartbeatStub(channel).Heartbeat(self.requests(sent))
                try:
                    while response := await asyncio.wait_for(stream.read(), 3 * self.interval):
                        self.receive(response, sent)
                except (grpc.RpcError, asyncio.TimeoutError):
                    status = (await stream.trailing_metadata()).get("grpc-status-details-bin") or b""
                    if await stream.code() == grpc.StatusCode.INVALID_ARGUMENT or FATAL_REASONS.search(status):
                        raise
                    if b"CLUSTER_MISMATCH" in status:
                        logging.error("%s is not in cluster %d. Keep %s: it may have the only data left. "
                                      "Correct the endpoints, or restore that cluster", member, self.cluster_id, self.path)
                        raise
            await asyncio.sleep(0.2)

    async def find(self, route, context, new=None):
        """[route] Return the route's replica, or new if the region has none. [identity] Refuse until registered."""
        replica = self.replicas.get(route.region_id, new)
        if not (self.incarnation and route.cluster_id in (0, self.cluster_id) and route.node_id in (0, self.id)
                and replica and replica.id == route.replica_id):
            await context.abort(grpc.StatusCode.UNAVAILABLE, "not registered yet, or no such replica here")
        return replica

    async def leader(self, route, context, until=lambda replica: True):
        """[route] [lease] Return the replica once until(replica) holds. Refuse as soon as it may not serve."""
        while replica := await self.find(route, context):
            lease_end = self.leased.get((replica.region, replica.id, replica.epoch), 0)
            if (replica.role != LEADER or replica.demoted or replica.epoch != route.leader_epoch
                    or time.clock_gettime(time.CLOCK_BOOTTIME) >= lease_end):
                await context.abort(grpc.StatusCode.UNAVAILABLE, "outdated route, or no lease")
            if until(replica):
                return replica
            await asyncio.sleep(POLL_SECONDS)

    async def commit(self, route, context, length):
        """[in-sync] Wait until every awaited replica has stored the log up to length."""
        await self.leader(route, context, lambda r: all(r.acked.get(i, -1) >= length for i in r.awaited - {r.id}))

    async def CreateReplica(self, request, context):
        new = Replica(request.route.replica_id, request.config, request.table)
        self.replicas[request.route.region_id] = await self.find(request.route, context, new)
        self.save()
        return datanode_pb2.CreateReplicaResponse(incarnation=self.incarnation)

    async def Write(self, request, context):
        """[catch-up] Append only when all responding replicas have the whole log, so that they can join under load."""
        replica = await self.leader(request.route, context, lambda r: all(n == len(r.log) for n in r.acked.values()))
        if not request.write_id or all(entry[1] != request.write_id.hex() for entry in replica.log):
            replica.append(request.write_id.hex(), request.key.hex(), request.value.hex())
            self.save()
        await self.commit(request.route, context, len(replica.log))
        return datanode_pb2.WriteResponse()

    async def Read(self, request, context):
        replica = await self.leader(request.route, context)
        values = {key: value for _, _, key, value in replica.log}
        await self.commit(request.route, context, len(replica.log))
        return datanode_pb2.ReadResponse(value=bytes.fromhex(values.get(request.key.hex(), "")))

    async def accept(self, request, context):
        """[epoch] [catch-up] Take the leader's log, unless that would remove entries of the leader's epoch."""
        replica = await self.find(request.route, context)
        epoch, log = request.route.leader_epoch, json.loads(request.value)
        if epoch < replica.epoch:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "outdated epoch")
        is_prefix = [entry[:3] for entry in replica.log] == [entry[:3] for entry in log[:len(replica.log)]]
        if not is_prefix and replica.log[-1][0] == epoch:
            return b"ahead"
        if replica.role == LEADER:
            replica.role, replica.demoted = FOLLOWER, False
        replica.epoch, replica.log = epoch, log
        self.save()
        return b"stored"

    async def send(self, replica, other, peer, epoch, log):
        """[catch-up] Send the log to another replica. Ask to add it if it has all, or to remove it if it fails."""
        deadline, reply = time.monotonic() + 1, None
        route = dict(cluster_id=self.cluster_id, node_id=peer.id, region_id=replica.region, replica_id=other,
                     leader_epoch=epoch)
        request = datanode_pb2.WriteRequest(route=route, value=json.dumps(log).encode())
        while not reply and time.monotonic() < deadline:
            try:
                async with grpc.aio.insecure_channel(peer.addr) as channel:
                    reply = await channel.unary_unary("/example.Log/Accept")(request.SerializeToString(), timeout=2)
            except grpc.RpcError:
                await asyncio.sleep(0.1)
        if replica.epoch == epoch and other in replica.others:
            replica.acked.pop(other, None)
            if reply == b"stored":
                replica.acked[other] = len(log)
            if reply == b"ahead":  # Our disk is an old copy.
                replica.demoted, replica.resigned_epoch = True, epoch
            elif not replica.wanted and not reply and other in replica.awaited and not replica.demoted:
                replica.wanted = replica.awaited - {other}
            elif not replica.wanted and replica.acked.get(other) == len(replica.log) and other not in replica.awaited:
                replica.awaited = replica.wanted = replica.awaited | {other}
            self.save()

    async def run(self, members):
        """Serve, and keep sending the log of each leader to the replicas that lack some of it."""
        server = grpc.aio.server(options=[("grpc.max_receive_message_length", -1), ("grpc.so_reuseport", 0)])
        datanode_pb2_grpc.add_DatanodeServicer_to_server(self, server)
        accept = grpc.unary_unary_rpc_method_handler(self.accept, datanode_pb2.WriteRequest.FromString)
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("example.Log", {"Accept": accept})])
        server.add_insecure_port(self.addr)
        await server.start()
        heartbeat, sending = asyncio.create_task(self.heartbeat(members)), {}
        while not heartbeat.done():
            sending = {pair: task for pair, task in sending.items() if not task.done()}
            for r in self.replicas.values() if self.incarnation else ():  # [identity]
                for other in r.others:
                    if r.role == LEADER and r.acked.get(other) != len(r.log) and (r, other) not in sending:
                        sending[r, other] = asyncio.create_task(self.send(r, other, r.others[other], r.epoch, r.log[:]))
            await asyncio.sleep(POLL_SECONDS)
        await server.stop(None)
        sys.exit(heartbeat.exception())

if __name__ == "__main__":
    asyncio.run(Node(int(sys.argv[1]), addr=sys.argv[2], folder=sys.argv[3]).run(sys.argv[4].split(",")))
