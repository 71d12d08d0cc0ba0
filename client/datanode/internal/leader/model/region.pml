/*
 * One region with up to three replicas, and its record in metasrv. README.md maps the steps to the
 * Go functions, and lists what the model leaves out.
 *
 * A step is an inline with a capitalized name. It is atomic, and may run whenever its first
 * expression is true. It need not run, so the model has all pauses, partitions and timeouts.
 */

/* ---- Bounds and options. The tests override these defaults. ---- */

#ifndef WRITES
#define WRITES 2 /* writes that leaders store, at most 3 */
#endif
#ifndef EPOCHS
#define EPOCHS 2 /* the last epoch. An election or a fork begins the next one */
#endif
#ifndef ELECTIONS
#define ELECTIONS (EPOCHS - 1) /* how many epochs an election may begin */
#endif
#ifndef CHANGES
#define CHANGES 1 /* changes of the configuration that begin no epoch */
#endif
#ifndef RESTARTS
#define RESTARTS 0 /* restarts of datanodes on their current disks */
#endif
#ifndef SETBACKS
#define SETBACKS 0 /* restarts on an old disk image, at most 1 */
#endif
#ifndef LATE_IMAGE
#define LATE_IMAGE 0 /* 0: the image is from the initial state. 1: it is from any state */
#endif
#ifndef LOST_ACKS
#define LOST_ACKS 0 /* 1: the Ack of a follower may get lost */
#endif
#ifndef PIPELINE
#define PIPELINE 0 /* 1: a leader may have several requests to a follower in flight */
#endif
#ifndef STAGING
#define STAGING 0 /* 1: followers may write an entry while their leader syncs it */
#endif
#ifndef READS
#define READS 0 /* 1: clients read, one at a time */
#endif
#ifndef FORKS
#define FORKS 0 /* 1: the Store is a RollbackStore, so logs are verified after a start */
#endif
#ifndef MOVES
#define MOVES 0 /* 1: metasrv adds and removes replicas */
#endif
#ifndef UNCLEAN
#define UNCLEAN 0 /* 1: the table has unclean_failover, so its leaders need a lease */
#endif
#ifndef MIN_IN_SYNC
#define MIN_IN_SYNC 1 /* the in-sync replicas that a write needs */
#endif
#ifndef ELIGIBLE
#define ELIGIBLE 0 /* 1: the replicas that leave a set below the minimum can still be elected */
#endif
#ifndef REPLICAS
#define REPLICAS 3 /* the replicas that ever exist, 2 or 3 */
#endif
#ifndef FIRST_MEMBERS
#define FIRST_MEMBERS REPLICAS /* how many of them exist initially */
#endif
#ifndef FIRST_IN_SYNC
#define FIRST_IN_SYNC FIRST_MEMBERS /* how many of them are in sync */
#endif

#if WRITES > 3 || REPLICAS > 3 || REPLICAS < 2 || SETBACKS > 1 || (SETBACKS && !FORKS)
#error the model supports at most 3 writes, 2 or 3 replicas, and one setback, which needs FORKS
#endif

/* ---- Sets, logs and positions ---- */

/* A set of replicas, or of writes, has one bit for each element. */
#define ONLY(i)      (1 << (i))
#define FIRST(n)     (ONLY(n) - 1)
#define HAS(set, i)  (((set) >> (i)) & 1)
#define SUBSET(a, b) (((a) & ~(b)) == 0)
#define COUNT(set)   (HAS(set, 0) + HAS(set, 1) + HAS(set, 2))

/* A position is an epoch and a sequence number. It compares in that order. */
#define POSITION(epoch, seq) (4 * (epoch) + (seq))
#define EPOCH_OF(p)          ((p) / 4)
#define SEQ_OF(p)            ((p) % 4)

/* Writes are numbered in the order in which leaders store them. So a log is a set of writes. */
byte writes;
byte position[3];

/* END is the position of a log's last entry. UP_TO, ENTRY and AFTER are parts of a log. */
#define END(log)        (HAS(log, 2) -> position[2] : (HAS(log, 1) -> position[1] : (HAS(log, 0) -> position[0] : 0)))
#define UP_TO(log, seq) ((log) & ((SEQ_OF(position[0]) <= (seq)) | (SEQ_OF(position[1]) <= (seq)) << 1 | (SEQ_OF(position[2]) <= (seq)) << 2))
#define ENTRY(log, seq) (UP_TO(log, seq) & ~UP_TO(log, (seq) - 1))
#define AFTER(log, p)   ((log) & ((position[0] > (p)) | (position[1] > (p)) << 1 | (position[2] > (p)) << 2))

/* ---- State ---- */

typedef Config {
  byte epoch;
  byte version; /* conf_version */
  byte members;
  byte inSync;
  byte eligible /* disjoint from inSync */
}

/* metasrv's record of the region. A configuration has the forks up to its epoch. */
Config region;
byte regionLeader;
byte forkEpochs;          /* the epochs that began with a fork */
byte forkLog[EPOCHS + 1]; /* the log at whose end each fork lies */

/* What a replica has stored. Its epoch is 0 if it doesn't exist. */
typedef Disk {
  byte log;
  byte staged; /* the write that follows the log. Only a restart adds it to the log */
  byte epoch;
  bool leads;
  Config config;
  bool forkMarker;
  byte saved /* the writes in its rollback folders */
}
Disk disk[3];

/* The disk image, and its replica. Its epoch is 0 if there is none. */
Disk image;
byte imageOf;

/* What a datanode's process remembers until it restarts. */
typedef Process {
  bool verified;
  Config start; /* the configuration that it found on the disk */
  bool startMarker;
  byte followedEpoch;
  byte requestedFork;
  byte offered /* the write in a request to stage it that is in flight, while its token is valid */
}
Process process[3];

/* What a leader remembers during one leadership. config.epoch is 0 if the replica doesn't lead. */
#define NO_LEASE 0
#define VALID    1
#define EXPIRED  2
typedef Leadership {
  Config config;
  byte lease;
  byte inherited;   /* the length of the log when the leadership began */
  byte committed;   /* the last entry that this or an earlier leader may have acknowledged */
  byte syncing;     /* the write that is not durable yet, or 0 */
  byte match[3];    /* the length of each follower's log in its last Ack */
  byte lateAck[3];  /* the same length in the Ack of a pipelined request that is in flight, or 0 */
  byte compared;    /* the followers that have sent an Ack */
  byte sameProcess; /* the followers that still run the incarnation of their last Ack */
  byte trusted;     /* the followers whose last Ack has the incarnation that was known under a lease */
  byte pending;     /* the requested in-sync set while the outcome is unknown, or 0 */
  bool pendingFork;
  /* Only the properties use these fields. */
  bool replaced;    /* the leader of a later epoch has begun */
  byte handedOver   /* the writes that this successor had stored by then */
}
Leadership leader[3];

/* The change on its way to metasrv. inSync is 0 if there is none. A later request displaces it. */
typedef Request {
  byte from;
  bool fromOldProcess;
  byte epoch;
  byte version;
  byte inSync;
  bool fork;
  byte logAtFork
}
Request request;

/* The result on its way back. version is 0 if there is none. */
typedef Result {
  byte to;
  byte askedVersion;
  byte version;
  byte inSync;
  byte eligible
}
Result result;

/* The read in progress. */
#define IDLE      0
#define PROBING   1
#define CONFIRMED 2
#define WAITING   3
typedef Read {
  byte stage;
  byte at;
  byte probed; /* the followers that have responded since the read arrived */
  byte length; /* of the log that it has read */
  /* Only the properties use these fields. */
  byte mustSee;
  bool atReplacedLeader
}
Read read;

/* Only the bounds and the properties use these variables. */
byte elections;
byte restarts;
byte setbacks;
byte everMembers;   /* a replica id is never used again */
byte observed;      /* the writes that were acknowledged, or returned by a read */
byte observedIn[3]; /* for each of them, the epoch of the leader that did so first */
byte wiped;         /* the writes that a disk lost when it was set back */
bool keptStaged;    /* a restart has added a staged write to a log */
bool mayLoseWrites; /* a disk was set back, or an election was unclean */

/* The variable of all loops. It is 0 between steps, so that it adds no states. */
byte i;

/* ---- Conditions ---- */

#define LEADS(r)     (leader[r].config.epoch != 0)
#define GRANTED(r)   (leader[r].lease != NO_LEASE)
#define FOLLOWERS(r) (leader[r].config.members & ~ONLY(r))

/* metasrv may elect these replicas without data loss. */
#define ELECTABLE(c) (c.inSync | c.eligible)

/* The required followers are those that can be elected, and the replicas whose addition is pending. */
#define REQUIRED(r) ((ELECTABLE(leader[r].config) | leader[r].pending) & ~ONLY(r))

/* REACHED is the set of followers that have acknowledged the entry seq. */
#define REACHED(r, seq) ((leader[r].match[0] >= (seq)) | (leader[r].match[1] >= (seq)) << 1 | (leader[r].match[2] >= (seq)) << 2)

/* The conditions of heartbeat/LEASE_FREE.md. A request needs C1 with a lease, too. */
#define C1(r, seq) SUBSET(REQUIRED(r), REACHED(r, seq))
#define C2(r)      GRANTED(r)
#define C3(r)      SUBSET(REQUIRED(r), leader[r].trusted)
#define C4         (!UNCLEAN)
#define MAY_SERVE(r) (leader[r].lease == VALID || (C2(r) && C3(r) && C4))

#define HAS_MINIMUM(r) (COUNT(leader[r].config.inSync) >= MIN_IN_SYNC)

/* A replica may have been removed since the disk was written. Each epoch explains one change of conf_version, and two others may be an addition
   and a removal. */
#define MAY_HAVE_MISSED_REMOVAL(r, c) ( \
  process[r].startMarker || \
  !SUBSET(process[r].start.members, c.members) || \
  c.version - process[r].start.version >= c.epoch - process[r].start.epoch + 2)

/* A leadership needs no comparison if the log is verified, or if its epoch began with a fork that this process requested. */
#define STARTS_VERIFIED(r, c) (process[r].verified || (HAS(forkEpochs, c.epoch) && process[r].requestedFork == c.epoch))

/* An unverified leader asks for a fork once it has compared the logs in the set. A longer log there would have made it resign. */
#define NEEDS_FORK(r, set) (GRANTED(r) && !process[r].verified && SUBSET((set) & ~ONLY(r), leader[r].compared))

/* These conditions only bound the search. */
#define MAY_CHANGE(c)      (c.version - c.epoch < CHANGES)
#define MAY_BEGIN_EPOCH(c) (c.epoch < EPOCHS)
#define MAY_ELECT          (MAY_BEGIN_EPOCH(region) && elections < ELECTIONS)

/* ---- Output ---- */

/* The verifier prints the name of each step and event once, so the test sees that it is reachable. A replay prints the lines that begin with ">". */
#define reached(name)  c_code { static int seen; if (!seen) { seen = 1; puts("reached: " #name); } }
#define step(name, r)  reached(name); printf("> replica %d: ", r); printf(#name); printf("\n")
#define event(name, r) reached(name); printf(">     replica %d: ", r); printf(#name); printf("\n")

#define fail(property)             printf("> violated: "); printf(#property); printf("\n"); assert(false)
#define check(property, condition) if :: !(condition) -> fail(property) :: else fi

/* ---- Parts of steps. Unused fields are cleared, so that they add no states. ---- */

inline copyConfig(target, source) {
  target.epoch = source.epoch;
  target.version = source.version;
  target.members = source.members;
  target.inSync = source.inSync;
  target.eligible = source.eligible
}

inline clearConfig(target) {
  target.epoch = 0;
  target.version = 0;
  target.members = 0;
  target.inSync = 0;
  target.eligible = 0
}

/* setInSync replaces the in-sync set of the region. */
inline setInSync(set) {
  region.eligible = (ELIGIBLE && COUNT(set) < MIN_IN_SYNC -> ELECTABLE(region) & ~(set) : 0);
  region.inSync = set
}

inline copyDisk(target, source) {
  target.log = source.log;
  target.staged = source.staged;
  target.epoch = source.epoch;
  target.leads = source.leads;
  copyConfig(target.config, source.config);
  target.forkMarker = source.forkMarker;
  target.saved = source.saved
}

inline clearDisk(target) {
  target.log = 0;
  target.staged = 0;
  target.epoch = 0;
  target.leads = false;
  clearConfig(target.config);
  target.forkMarker = false;
  target.saved = 0
}

inline clearRequest() {
  request.from = 0;
  request.fromOldProcess = false;
  request.epoch = 0;
  request.version = 0;
  request.inSync = 0;
  request.fork = false;
  request.logAtFork = 0
}

inline clearResult() {
  result.to = 0;
  result.askedVersion = 0;
  result.version = 0;
  result.inSync = 0;
  result.eligible = 0
}

inline clearRead() {
  read.stage = IDLE;
  read.at = 0;
  read.probed = 0;
  read.length = 0;
  read.mustSee = 0;
  read.atReplacedLeader = false
}

/* endChange forgets the pending change. Writes stop waiting for a follower that has not joined. */
inline endChange(r) {
  leader[r].pending = 0;
  leader[r].pendingFork = false
}

/* stopLeading ends a leadership, with its lease and its requests. */
inline stopLeading(r) {
  clearConfig(leader[r].config);
  leader[r].lease = NO_LEASE;
  leader[r].inherited = 0;
  leader[r].committed = 0;
  leader[r].syncing = 0;
  leader[r].match[0] = 0;
  leader[r].match[1] = 0;
  leader[r].match[2] = 0;
  leader[r].lateAck[0] = 0;
  leader[r].lateAck[1] = 0;
  leader[r].lateAck[2] = 0;
  leader[r].compared = 0;
  leader[r].sameProcess = 0;
  leader[r].trusted = 0;
  endChange(r);
  leader[r].replaced = false;
  leader[r].handedOver = 0;
  if
  :: read.at == r -> clearRead()
  :: else
  fi;
  if
  :: result.to == r -> clearResult() /* its stream has ended, or its epoch is over */
  :: else
  fi
}

/* lead begins a leadership with the stored configuration. */
inline lead(r) {
  copyConfig(leader[r].config, disk[r].config);
  leader[r].inherited = COUNT(disk[r].log);
  leader[r].committed = leader[r].inherited;
  process[r].verified = STARTS_VERIFIED(r, disk[r].config)
}

/* refresh follows each change of the lease, the configuration or a follower. */
inline refresh(r) {
  if
  :: leader[r].lease == VALID -> leader[r].trusted = leader[r].compared
  :: else
  fi;
  /* Before the first lease, the configuration may be outdated. */
  do
  :: GRANTED(r) && leader[r].committed < COUNT(disk[r].log) && C1(r, leader[r].committed + 1) -> leader[r].committed++
  :: else -> break
  od;
  if
  :: GRANTED(r) && !process[r].verified && !leader[r].pendingFork && SUBSET(FOLLOWERS(r), leader[r].compared) &&
     !MAY_HAVE_MISSED_REMOVAL(r, leader[r].config) ->
    event(VerifiedByComparison, r);
    process[r].verified = true
  :: else
  fi
}

/* markFork runs whenever a replica stores its role. The marker lets the need for a fork outlast a restart. */
inline markFork(r) {
  disk[r].forkMarker = !STARTS_VERIFIED(r, disk[r].config) && MAY_HAVE_MISSED_REMOVAL(r, disk[r].config)
}

/* storeEpoch first removes the staged write of an earlier epoch. */
inline storeEpoch(replica, newEpoch) {
  if
  :: newEpoch > disk[replica].epoch -> disk[replica].staged = 0; process[replica].offered = 0
  :: else
  fi;
  disk[replica].epoch = newEpoch
}

/* storeConfig stores a configuration, with the role of a follower. */
inline storeConfig(r, given) {
  storeEpoch(r, given.epoch);
  disk[r].leads = false;
  copyConfig(disk[r].config, given);
  markFork(r)
}

/* forgetUnusedConfig only shortens the search. Without forks, no rule reads the configuration of a follower. */
inline forgetUnusedConfig(r) {
  if
  :: !FORKS -> clearConfig(disk[r].config)
  :: else
  fi
}

/* saveAfter saves the entries that a fork has left behind. */
inline saveAfter(replica, forkEpoch, forkedLog) {
  if
  :: forkEpoch > EPOCH_OF(END(disk[replica].log)) && END(disk[replica].log) > END(forkedLog) ->
    disk[replica].saved = disk[replica].saved | AFTER(disk[replica].log, END(forkedLog))
  :: else
  fi
}

/* saveRollback does that for each fork that metasrv has recorded up to an epoch, unless the process has done so before. */
inline saveRollback(r, lastEpoch) {
  for (i : 1 .. EPOCHS) {
    if
    :: i > process[r].followedEpoch && i <= lastEpoch && HAS(forkEpochs, i) -> saveAfter(r, i, forkLog[i])
    :: else
    fi
  }
  i = 0
}

/* observe records for the properties that a client has learned of the entries up to seq. */
inline observe(r, seq) {
  for (i : 0 .. WRITES - 1) {
    if
    :: HAS(disk[r].log & ~observed, i) && SEQ_OF(position[i]) <= seq ->
      observed = observed | ONLY(i);
      observedIn[i] = leader[r].config.epoch
    :: else
    fi
  }
  i = 0
}

/* keepOnly removes the writes that another log lacks, by order of a leader or of metasrv in some epoch. A late leader may remove a write that only
   its successors have observed. They don't count on that copy. */
inline keepOnly(replica, otherLog, orderedIn) {
  for (i : 0 .. WRITES - 1) {
    if
    :: HAS(disk[replica].log & ~otherLog & observed, i) && observedIn[i] <= orderedIn && !(UNCLEAN && mayLoseWrites) ->
      check(RemovedWritesAreSaved, HAS(disk[replica].saved, i));
      event(SavedWrite, replica)
    :: else
    fi
  }
  i = 0;
  disk[replica].log = disk[replica].log & otherLog
}

/* startProcess replaces the process of a datanode. The new process registers before it does anything else. */
inline startProcess(r) {
  stopLeading(r);
  process[r].verified = !FORKS;
  process[r].followedEpoch = 0;
  process[r].requestedFork = 0;
  process[r].offered = 0;
  /* The new process can't know whether the staged write was acknowledged. */
  if
  :: disk[r].staged != 0 ->
    event(KeptStaged, r);
    keptStaged = true;
    disk[r].log = disk[r].log | disk[r].staged;
    disk[r].staged = 0
  :: else
  fi;
  if
  :: FORKS ->
    copyConfig(process[r].start, disk[r].config);
    process[r].startMarker = disk[r].forkMarker
  :: else
  fi;
  for (i : 0 .. 2) {
    leader[i].sameProcess = leader[i].sameProcess & ~ONLY(r)
  }
  i = 0;
  if
  :: request.inSync != 0 && request.from == r -> request.fromOldProcess = true
  :: else
  fi;
  if
  :: disk[r].leads -> lead(r)
  :: else
  fi
}

/* ---- Writes ---- */

/* The leader stores a write. It may pause after its checks of the lease and the minimum, so only the lasting conditions count here. */
#define MAY_STORE(r) (GRANTED(r) && process[r].verified && SUBSET(REQUIRED(r), leader[r].compared) && leader[r].syncing == 0 && writes < WRITES)
inline StoreWrite(r) {
  d_step {
    MAY_STORE(r) ->
    step(StoreWrite, r);
    disk[r].log = disk[r].log | ONLY(writes);
    position[writes] = POSITION(leader[r].config.epoch, COUNT(disk[r].log));
    writes++;
    refresh(r)
  }
}

/* The leader begins to store a write, and offers it to the in-sync followers that have its log. Only the process of the last Ack has the token. */
inline OfferWrite(r) {
  d_step {
    STAGING && MAY_STORE(r) && EPOCH_OF(END(disk[r].log)) == leader[r].config.epoch ->
    step(OfferWrite, r);
    leader[r].syncing = ONLY(writes);
    position[writes] = POSITION(leader[r].config.epoch, COUNT(disk[r].log) + 1);
    writes++;
    for (i : 0 .. 2) {
      if
      :: HAS(leader[r].config.inSync & leader[r].sameProcess & REACHED(r, COUNT(disk[r].log)), i) -> process[i].offered = leader[r].syncing
      :: else
      fi
    }
    i = 0
  }
}

/* A follower stages the write if it follows its log. The request may arrive after a restart of the leader. */
inline StageWrite(f) {
  d_step {
    process[f].offered != 0 && END(process[f].offered) == END(disk[f].log) + 1 && EPOCH_OF(END(disk[f].log)) == disk[f].epoch ->
    step(StageWrite, f);
    disk[f].staged = process[f].offered;
    process[f].offered = 0
  }
}

/* The offered write becomes durable on the leader. A restart before this step is a power cut. */
inline SyncWrite(r) {
  d_step {
    leader[r].syncing != 0 ->
    step(SyncWrite, r);
    disk[r].log = disk[r].log | leader[r].syncing;
    leader[r].syncing = 0;
    refresh(r)
  }
}

/* The sync of the offered write fails. The leader resigns, because its next write would have the same position. */
inline FailWrite(r) {
  d_step {
    leader[r].syncing != 0 ->
    step(FailWrite, r); stopLeading(r)
  }
}

/* COPIES is the number of disks that have a set of writes. */
#define COPIES(set) (SUBSET(set, disk[0].log) + SUBSET(set, disk[1].log) + SUBSET(set, disk[2].log))

/* The leader acknowledges its write at seq. That also reveals the earlier entries. */
inline Acknowledge(r, seq) {
  d_step {
    LEADS(r) && seq > leader[r].inherited && seq <= COUNT(disk[r].log) && C1(r, seq) && MAY_SERVE(r) && HAS_MINIMUM(r) ->
    step(Acknowledge, r);
    printf(">     entry %d\n", seq);
    if
    :: leader[r].lease != VALID -> event(WriteWithoutLease, r)
    :: else
    fi;
    check(ReplacedLeaderIsFenced, !leader[r].replaced || SUBSET(UP_TO(disk[r].log, seq), leader[r].handedOver));
    check(MinimumHasWrite, mayLoseWrites || COPIES(ENTRY(disk[r].log, seq)) >= MIN_IN_SYNC);
    observe(r, seq)
  }
}

/* ---- Replication ---- */

/* A verified leader verifies a follower's log only under a lease. The log needs all that is committed, or that the follower has acknowledged. */
#define VERIFIES(r, f) (leader[r].lease == VALID && COUNT(disk[f].log) >= leader[r].committed && COUNT(disk[f].log) >= leader[r].match[f])

/* follow is the follower's part of Replicate. It stores the epoch, saves what a fork has left behind, and takes the leader's next entry. */
inline follow(r, f) {
  if
  :: leader[r].config.epoch > disk[f].epoch ->
    stopLeading(f);
    storeEpoch(f, leader[r].config.epoch);
    disk[f].leads = false;
    markFork(f);
    forgetUnusedConfig(f)
  :: else
  fi;
  if
  :: FORKS ->
    saveRollback(f, leader[r].config.epoch);
    /* An unverified leader names the end of its log as a fork, because the comparison itself removes entries.
       That fork may be new in an epoch that the follower has followed before. */
    if
    :: !process[r].verified -> saveAfter(f, leader[r].config.epoch, disk[r].log)
    :: else
    fi;
    process[f].followedEpoch = leader[r].config.epoch
  :: else
  fi;
  /* A log that ends in the leader's epoch counts as a part of the leader's log. */
  if
  :: EPOCH_OF(END(disk[f].log)) != leader[r].config.epoch -> keepOnly(f, disk[r].log, leader[r].config.epoch)
  :: else
  fi;
  disk[f].log = disk[f].log | ENTRY(disk[r].log, COUNT(disk[f].log) + 1);
  disk[f].staged = disk[f].staged & ~disk[f].log;
  /* A comparison changes the token. A request that can't be accepted any more only adds states. */
  process[f].offered = (process[r].verified -> process[f].offered & ~disk[f].log : 0);
  if
  :: !process[r].verified -> process[f].verified = false
  :: process[r].verified && !process[f].verified && VERIFIES(r, f) ->
    event(VerifiedByFollowing, f);
    process[f].verified = true
  :: else
  fi
}

/* recordAck is the leader's part of Replicate. */
inline recordAck(r, f) {
  check(LogsMatch, SUBSET(disk[f].log, disk[r].log));
  leader[r].match[f] = COUNT(disk[f].log);
  leader[r].compared = leader[r].compared | ONLY(f);
  if
  :: !HAS(leader[r].sameProcess, f) -> leader[r].trusted = leader[r].trusted & ~ONLY(f)
  :: else
  fi;
  leader[r].sameProcess = leader[r].sameProcess | ONLY(f);
  if
  :: read.stage == PROBING && read.at == r -> read.probed = read.probed | ONLY(f)
  :: else
  fi;
  refresh(r)
}

/* A replica follows a higher epoch, or its own epoch unless it leads in that epoch. */
#define ACCEPTS(f, e) (disk[f].epoch != 0 && (e > disk[f].epoch || (e == disk[f].epoch && !disk[f].leads)))

/* It refuses an unverified leader that has an older entry where the replica has one of the leader's epoch. */
#define HAS_OLDER_ENTRY(r, f) (EPOCH_OF(END(disk[r].log)) < leader[r].config.epoch && COUNT(disk[r].log) >= COUNT(disk[f].log))
/* It also refuses one that lacks its staged write. */
#define LACKS_STAGED(r, f) (disk[f].staged != 0 && COUNT(disk[r].log) <= COUNT(disk[f].log))
#define CONTRADICTS(r, f) (!process[r].verified && EPOCH_OF(END(disk[f].log)) == leader[r].config.epoch && (HAS_OLDER_ENTRY(r, f) || LACKS_STAGED(r, f)))

/* An Ack beyond the leader's log waits for the running sync. */
#define FOLLOWS(r, f) (HAS(FOLLOWERS(r), f) && ACCEPTS(f, leader[r].config.epoch) && !CONTRADICTS(r, f) && (disk[f].log & leader[r].syncing) == 0)

/* A request that any process of the follower may take must wait until no pipelined request is in flight. */
#define DRAINED(r, f) (leader[r].lateAck[f] == 0)

/* The leader sends one request to a follower, and gets its Ack. It resigns if the follower has more entries of its epoch. */
inline Replicate(r, f) {
  d_step {
    FOLLOWS(r, f) && DRAINED(r, f) ->
    step(Replicate, r);
    printf(">     to replica %d in epoch %d\n", f, leader[r].config.epoch);
    follow(r, f);
    if
    :: COUNT(disk[f].log) > COUNT(disk[r].log) ->
      event(Resignation, r);
      stopLeading(r)
    :: else -> recordAck(r, f)
    fi
  }
}

/* A follower refuses a leader whose log contradicts its own, and that leader resigns. */
inline Contradict(r, f) {
  d_step {
    HAS(FOLLOWERS(r), f) && ACCEPTS(f, leader[r].config.epoch) && CONTRADICTS(r, f) ->
    step(Contradict, r);
    stopLeading(r)
  }
}

/* A follower takes a request, but its Ack is lost. */
inline LoseAck(r, f) {
  d_step {
    LOST_ACKS && FOLLOWS(r, f) && DRAINED(r, f) ->
    step(LoseAck, r);
    printf(">     from replica %d in epoch %d\n", f, leader[r].config.epoch);
    follow(r, f)
  }
}

/* ---- Pipelining ---- */

/* Only the process that has sent the last Ack follows a pipelined request. */
#define FOLLOWS_BATCH(r, f) (PIPELINE && FOLLOWS(r, f) && HAS(leader[r].compared, f) && HAS(leader[r].sameProcess, f))

/* A follower takes a pipelined request. Its Ack stays in flight, also beyond a restart of the follower. An earlier Ack in flight hides it. */
inline SendBatch(r, f) {
  d_step {
    FOLLOWS_BATCH(r, f) ->
    step(SendBatch, r);
    printf(">     to replica %d in epoch %d\n", f, leader[r].config.epoch);
    follow(r, f);
    if
    :: DRAINED(r, f) -> leader[r].lateAck[f] = COUNT(disk[f].log)
    :: else
    fi
  }
}

/* A follower takes a pipelined request, whose Ack overtakes the Ack in flight. */
inline OvertakeBatch(r, f) {
  d_step {
    FOLLOWS_BATCH(r, f) && !DRAINED(r, f) ->
    step(OvertakeBatch, r);
    printf(">     to replica %d in epoch %d\n", f, leader[r].config.epoch);
    follow(r, f);
    recordAck(r, f)
  }
}

/* The Ack in flight arrives. It never lowers the match. */
inline ReceiveBatchAck(r, f) {
  d_step {
    !DRAINED(r, f) ->
    step(ReceiveBatchAck, r);
    printf(">     from replica %d, up to entry %d\n", f, leader[r].lateAck[f]);
    if
    :: leader[r].lateAck[f] > leader[r].match[f] -> leader[r].match[f] = leader[r].lateAck[f]
    :: else
    fi;
    leader[r].lateAck[f] = 0;
    refresh(r)
  }
}

/* A pipelined request fails, and the leader ignores the Acks in flight. */
inline AbortPipeline(r, f) {
  d_step {
    !DRAINED(r, f) ->
    step(AbortPipeline, r);
    leader[r].lateAck[f] = 0
  }
}

/* ---- Reads ---- */

/* A read arrives. A valid lease confirms the leadership. Otherwise the leader probes its followers. */
inline BeginRead(r) {
  d_step {
    READS && read.stage == IDLE && LEADS(r) && SUBSET(REQUIRED(r), leader[r].compared) && MAY_SERVE(r) ->
    step(BeginRead, r);
    read.at = r;
    read.stage = (leader[r].lease == VALID -> CONFIRMED : PROBING);
    read.mustSee = observed;
    read.atReplacedLeader = leader[r].replaced
  }
}

/* All required followers have accepted the epoch since the read arrived. */
inline ConfirmRead(r) {
  d_step {
    read.stage == PROBING && read.at == r && SUBSET(REQUIRED(r), read.probed) && MAY_SERVE(r) ->
    step(ConfirmRead, r);
    if
    :: leader[r].lease != VALID -> event(ReadWithoutLease, r)
    :: else
    fi;
    read.stage = CONFIRMED;
    read.probed = 0
  }
}

/* The read sees the leader's whole log, also the writes that are still being replicated. */
inline ReadLog(r) {
  d_step {
    read.stage == CONFIRMED && read.at == r ->
    step(ReadLog, r);
    read.stage = WAITING;
    read.length = COUNT(disk[r].log)
  }
}

/* The read sees only the entries that may have been acknowledged. */
inline ReadCommitted(r) {
  d_step {
    read.stage == CONFIRMED && read.at == r ->
    step(ReadCommitted, r);
    read.stage = WAITING;
    read.length = leader[r].committed
  }
}

/* The read returns once the required followers have all that it has seen. */
inline EndRead(r) {
  d_step {
    read.stage == WAITING && read.at == r && C1(r, read.length) ->
    step(EndRead, r);
    check(ReadsAreLinearizable, mayLoseWrites || SUBSET(read.mustSee, UP_TO(disk[r].log, read.length)));
    check(ReplacedLeaderIsFenced, !read.atReplacedLeader);
    observe(r, read.length);
    clearRead()
  }
}

/* ---- Changes of the in-sync set ---- */

/* CAUGHT_UP is the set of followers that have all entries that may have been acknowledged. */
#define CAUGHT_UP(r) (leader[r].compared & REACHED(r, leader[r].committed))

/* The leader asks for an in-sync set, with a fork if its log is unverified. Any follower may seem to have stalled.
   A request that is outdated from the start is left out. A request can still become outdated on its way. */
inline RequestChange(r, set) {
  d_step {
    leader[r].config.version == region.version && leader[r].pending == 0 &&
    SUBSET(set, leader[r].config.members) && SUBSET(set, leader[r].config.inSync | CAUGHT_UP(r)) &&
    (NEEDS_FORK(r, set) -> MAY_BEGIN_EPOCH(leader[r].config) : (set) != leader[r].config.inSync && MAY_CHANGE(leader[r].config)) ->
    step(RequestChange, r);
    clearRequest();
    request.from = r;
    request.epoch = leader[r].config.epoch;
    request.version = leader[r].config.version;
    request.inSync = set;
    if
    :: NEEDS_FORK(r, set) ->
      request.fork = true;
      request.logAtFork = disk[r].log;
      process[r].requestedFork = request.epoch + 1
    :: else
    fi;
    printf(">     in sync: 0=%d 1=%d 2=%d, fork: %d\n", HAS(set, 0), HAS(set, 1), HAS(set, 2), request.fork);
    leader[r].pending = request.inSync;
    leader[r].pendingFork = request.fork
  }
}

/* respond sends the result of the request, which has the region's versions after the command. */
inline respond() {
  if
  :: !request.fromOldProcess && leader[request.from].config.epoch == region.epoch -> /* a leader ignores other epochs */
    result.to = request.from;
    result.askedVersion = request.version;
    result.version = region.version;
    result.inSync = region.inSync;
    result.eligible = region.eligible
  :: else
  fi;
  clearRequest()
}

/* metasrv commits a change that names the current versions, and comes from the node's registered process. */
inline CommitChange() {
  d_step {
    request.inSync != 0 && request.epoch == region.epoch && request.version == region.version && !request.fromOldProcess ->
    step(CommitChange, request.from);
    if
    :: !SUBSET(request.inSync, region.inSync) -> event(Join, request.from)
    :: else
    fi;
    setInSync(request.inSync);
    region.version++;
    /* A fork begins an epoch. No lease has to end, because the same process goes on. */
    if
    :: request.fork ->
      event(Fork, request.from);
      region.epoch++;
      forkEpochs = forkEpochs | ONLY(region.epoch);
      forkLog[region.epoch] = request.logAtFork
    :: else
    fi;
    respond()
  }
}

/* metasrv refuses all other changes. It may also refuse a current one, for example if a replica is lost. */
inline RefuseChange() {
  d_step {
    request.inSync != 0 ->
    step(RefuseChange, request.from);
    respond()
  }
}

/* The leader gets a result. Only its numbers count. If they are inconclusive, the change stays pending until the next instruction. */
inline HandleResult(r) {
  d_step {
    result.version != 0 && result.to == r ->
    step(HandleResult, r);
    if
    :: leader[r].pending != 0 && result.askedVersion == leader[r].config.version ->
      if
      :: result.version == leader[r].config.version -> endChange(r)
      :: result.version == leader[r].config.version + 1 && result.inSync == leader[r].pending && result.inSync != leader[r].config.inSync ->
        leader[r].config.version = result.version;
        leader[r].config.inSync = result.inSync;
        leader[r].config.eligible = result.eligible;
        endChange(r)
      :: else
      fi;
      refresh(r)
    :: else -> event(OvertakenResult, r)
    fi;
    clearResult()
  }
}

/* ---- Instructions and leases ---- */

/* markReplaced records for the properties that r succeeds the leaders of earlier epochs. */
inline markReplaced(r) {
  for (i : 0 .. 2) {
    if
    :: LEADS(i) && !leader[i].replaced ->
      leader[i].replaced = true;
      leader[i].handedOver = disk[r].log | wiped
    :: else
    fi
  }
  i = 0
}

/* The elected replica stores its epoch, and begins to lead. */
inline Promote(r) {
  d_step {
    regionLeader == r && disk[r].epoch < region.epoch ->
    step(Promote, r);
    stopLeading(r);
    markReplaced(r);
    storeConfig(r, region);
    disk[r].leads = true;
    lead(r)
  }
}

/* A running leader gets a newer configuration, and uses it at once. metasrv has then applied the pending change, or never will. */
inline Configure(r) {
  d_step {
    leader[r].config.epoch == region.epoch && leader[r].config.version < region.version ->
    step(Configure, r);
    copyConfig(leader[r].config, region);
    endChange(r);
    refresh(r)
  }
}

/* The leader stores the configuration that it uses. */
inline StoreConfig(r) {
  d_step {
    LEADS(r) && disk[r].config.version < leader[r].config.version ->
    step(StoreConfig, r);
    storeConfig(r, leader[r].config);
    disk[r].leads = true
  }
}

/* Another replica stores the configuration, and stops leading. Without forks, only a new epoch has an effect. */
inline Demote(r) {
  d_step {
    regionLeader != r && HAS(region.members, r) && (FORKS -> disk[r].config.version < region.version : disk[r].epoch < region.epoch) ->
    step(Demote, r);
    stopLeading(r);
    storeConfig(r, region);
    forgetUnusedConfig(r)
  }
}

/* metasrv grants a lease. The first lease of a leadership needs a report of the current configuration. */
inline GrantLease(r) {
  d_step {
    leader[r].config.epoch == region.epoch && leader[r].lease != VALID && (GRANTED(r) || disk[r].config.version == region.version) ->
    step(GrantLease, r);
    leader[r].lease = VALID;
    refresh(r)
  }
}

/* A lease ends on the datanode. It ends for metasrv no earlier. */
inline ExpireLease(r) {
  d_step {
    leader[r].lease == VALID ->
    step(ExpireLease, r);
    leader[r].lease = EXPIRED
  }
}

/* ---- Decisions of metasrv ---- */

/* If replicas 1 and 2 start alike, the search needn't try both in the first election. */
#define IS_MIRROR_IMAGE(r) (r == 2 && region.epoch == 1 && FIRST_IN_SYNC == 3)

/* metasrv elects an in-sync or eligible replica after the last lease, and takes failed replicas out of the set. */
inline Elect(r, failed) {
  d_step {
    HAS((UNCLEAN -> region.members : ELECTABLE(region)), r) && !HAS(failed, r) && leader[regionLeader].lease != VALID &&
    MAY_ELECT && !IS_MIRROR_IMAGE(r) ->
    step(Elect, r);
    if
    :: HAS(region.eligible, r) ->
      event(EligibleElection, r);
      setInSync(ONLY(r))
    :: !HAS(ELECTABLE(region), r) ->
      event(UncleanElection, r);
      mayLoseWrites = true;
      region.eligible = 0;
      region.inSync = ONLY(r)
    :: else -> region.inSync = region.inSync & ~(failed)
    fi;
    elections++;
    regionLeader = r;
    region.epoch++;
    region.version++;
    printf(">     epoch %d, in sync: 0=%d 1=%d 2=%d\n", region.epoch, HAS(region.inSync, 0), HAS(region.inSync, 1), HAS(region.inSync, 2))
  }
}

/* metasrv takes a follower out of the in-sync set, without its leader. */
inline ShrinkSet(r) {
  d_step {
    regionLeader != r && HAS(region.inSync, r) && MAY_CHANGE(region) ->
    step(ShrinkSet, r);
    setInSync((region.inSync & ~ONLY(r)));
    region.version++
  }
}

/* metasrv adds a learner, and its node creates the replica. */
inline AddReplica(r) {
  d_step {
    MOVES && !HAS(everMembers, r) && MAY_CHANGE(region) ->
    step(AddReplica, r);
    everMembers = everMembers | ONLY(r);
    region.members = region.members | ONLY(r);
    region.version++;
    storeConfig(r, region)
  }
}

/* metasrv removes a follower from the region. */
inline RemoveReplica(r) {
  d_step {
    MOVES && regionLeader != r && HAS(region.members, r) && MAY_CHANGE(region) ->
    step(RemoveReplica, r);
    region.members = region.members & ~ONLY(r);
    region.inSync = region.inSync & ~ONLY(r);
    region.eligible = region.eligible & ~ONLY(r);
    region.version++
  }
}

/* A removed replica is dropped once an in-sync replica reports a log that is as long. The witness's own writes need no saving. */
inline DropReplica(r, witness) {
  d_step {
    !HAS(region.members, r) && disk[r].epoch != 0 && HAS(region.inSync, witness) && COUNT(disk[witness].log) >= COUNT(disk[r].log) ->
    step(DropReplica, r);
    saveRollback(r, region.epoch);
    keepOnly(r, disk[witness].log, region.epoch);
    stopLeading(r);
    clearDisk(disk[r])
  }
}

/* ---- Faults ---- */

/* A datanode restarts on its current disk. */
inline Restart(r) {
  d_step {
    disk[r].epoch != 0 && restarts < RESTARTS ->
    step(Restart, r);
    restarts++;
    startProcess(r)
  }
}

/* An operator takes an image of a disk. */
inline TakeImage(r) {
  d_step {
    disk[r].epoch != 0 && image.epoch == 0 && setbacks < SETBACKS && (LATE_IMAGE || (writes == 0 && region.version == 1)) ->
    step(TakeImage, r);
    copyDisk(image, disk[r]);
    imageOf = r
  }
}

/* The datanode restarts on the image, and metasrv doesn't notice that. */
inline SetBack(r) {
  d_step {
    image.epoch != 0 && imageOf == r ->
    step(SetBack, r);
    setbacks++;
    mayLoseWrites = true;
    wiped = disk[r].log & ~image.log;
    copyDisk(disk[r], image);
    clearDisk(image);
    imageOf = 0;
    startProcess(r)
  }
}

/* ---- Processes ---- */

/* datanode has the steps that concern one replica. */
proctype datanode(byte r) {
end:
  do
  :: StoreWrite(r)
  :: OfferWrite(r)
  :: StageWrite(r)
  :: SyncWrite(r)
  :: FailWrite(r)
  :: Acknowledge(r, 1)
  :: Acknowledge(r, 2)
  :: Acknowledge(r, 3)
  :: BeginRead(r)
  :: ConfirmRead(r)
  :: ReadLog(r)
  :: ReadCommitted(r)
  :: EndRead(r)
  :: RequestChange(r, ONLY(r))
  :: RequestChange(r, FIRST(3))
  :: HandleResult(r)
  :: Promote(r)
  :: Configure(r)
  :: StoreConfig(r)
  :: Demote(r)
  :: GrantLease(r)
  :: ExpireLease(r)
  :: Elect(r, 0)
  :: Elect(r, ONLY(regionLeader))
  :: ShrinkSet(r)
  :: AddReplica(r)
  :: RemoveReplica(r)
  :: Restart(r)
  :: TakeImage(r)
  :: SetBack(r)
  od
}

/* pair has the steps that concern two replicas. */
proctype pair(byte r; byte other) {
end:
  do
  :: Replicate(r, other)
  :: Contradict(r, other)
  :: LoseAck(r, other)
  :: SendBatch(r, other)
  :: OvertakeBatch(r, other)
  :: ReceiveBatchAck(r, other)
  :: AbortPipeline(r, other)
  :: RequestChange(r, (ONLY(r) | ONLY(other)))
  :: DropReplica(r, other)
  od
}

/* metasrv has the steps that decide on a request. */
proctype metasrv() {
end:
  do
  :: CommitChange()
  :: RefuseChange()
  od
}

/* ---- Invariants and the initial state ---- */

#define IS_COMPLETE(r) (!HAS(ELECTABLE(region), r) || SUBSET(observed, disk[r].log))
#define ON_A_DISK(w)   HAS(disk[0].log | disk[1].log | disk[2].log | disk[0].staged | disk[1].staged | disk[2].staged, w)
#define COLLIDE(v, w)  (ON_A_DISK(v) && ON_A_DISK(w) && position[v] == position[w])

#define ELECTABLE_ARE_COMPLETE (mayLoseWrites || (IS_COMPLETE(0) && IS_COMPLETE(1) && IS_COMPLETE(2)))
#define POSITIONS_ARE_UNIQUE   (!(COLLIDE(0, 1) || COLLIDE(0, 2) || COLLIDE(1, 2)))

/* A rollback folder needs an operator. Restarts alone must cause none, unless a follower restarts during a write that its leader loses. */
#define RESTARTS_SAVE_NOTHING (setbacks > 0 || elections > 0 || (keptStaged && restarts > 1) || (disk[0].saved | disk[1].saved | disk[2].saved) == 0)

/* These properties hold in each state. The steps check the others. */
proctype invariants() {
end:
  if
  :: d_step { !ELECTABLE_ARE_COMPLETE -> fail(ElectableReplicasAreComplete) }
  :: d_step { !POSITIONS_ARE_UNIQUE -> fail(LogsMatch) }
  :: d_step { !RESTARTS_SAVE_NOTHING -> fail(RestartsSaveNothing) }
  fi
}

/* Replica 0 leads epoch 1, and has no lease yet. All logs are empty and verified. */
init {
  byte r;
  atomic {
    region.epoch = 1;
    region.version = 1;
    region.members = FIRST(FIRST_MEMBERS);
    region.inSync = FIRST(FIRST_IN_SYNC);
    everMembers = region.members;
    for (r : 0 .. FIRST_MEMBERS - 1) {
      process[r].verified = true;
      copyConfig(process[r].start, region);
      storeConfig(r, region);
      forgetUnusedConfig(r)
    }
    storeConfig(0, region);
    disk[0].leads = true;
    lead(0);
    run invariants();
    run metasrv();
    for (r : 0 .. REPLICAS - 1) {
      run datanode(r);
      for (i : 1 .. REPLICAS - 1) {
        run pair(r, (r + i) % REPLICAS)
      }
    }
    i = 0
  }
}
