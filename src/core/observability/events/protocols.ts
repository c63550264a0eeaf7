/**
 * The events of protocols that run between the processes themselves: a part of the event catalogue.
 */
import { debug, error, info, recovery, type Section, warn } from './description.ts'

const raft: Section = {
  raftRoleChanged: info('member {id} is {role}[ in term {term}][; leader: {leader}]'),
  raftStopped: info('member {id} stopped[: {error}]'),
  raftFault: error(
    'member {id} cannot continue safely and stops[: {error}]; fix the cause and restart it',
  ),
  raftDiskFailed: error('member {id} cannot write and stops[: {error}]; the others go on'),
  raftDiskStalled: warn(
    'member {id} has waited {forMs} for its disk and does not campaign until the write ends; check the volume of {folder}',
  ),
  raftDiskRecovered: recovery('the disk of member {id} responds again after {forMs}'),
  raftFollowerLostEntries: warn(
    'member {member} has lost entries that it had acknowledged (up to {index}), so its disk or folder cannot be trusted; it catches up, but remove it and add a new member on a healthy disk',
  ),
  raftFolderLost: error('member {id} stops[: {error}]'),
  raftStrangerRefused: warn('[{remote}: ]a connection to this Raft member was refused[: {error}]'),
  raftHandshakeUnfinished: debug(
    '[{remote}: ]a connection to this Raft member ended before its handshake did[: {error}]',
  ),
  raftSnapshotSaved: debug('snapshot saved[ at {index}]'),
  raftSnapshotSent: debug('snapshot sent[ to {to}][ at {index}]'),
  raftSnapshotInstalled: info('snapshot installed[ at {index}]'),
  clusterQuotaExceeded: warn(
    'the state[ of {stateBytes} bytes] has reached its quota[ of {stateBytesMax}], and growing writes are refused; delete records or raise stateBytesMax',
  ),
  raftSnapshotNotSaved: warn('snapshot not saved[: {error}]; the log grows until one is'),
  raftSnapshotNotSent: warn('snapshot not sent[ to {to}][: {error}]; sent again'),
  raftSnapshotNotReceived: warn(
    'snapshot not received[ from {from}][: {error}]; it will be sent again',
  ),
}

const peers: Section = {
  peerReachable: recovery('{group}: {address} is reachable again'),
  peerUnreachable: {
    ...debug('{group}: no connection to {address}[: {error}]; its messages are dropped'),
    except: { field: 'cause', value: 'tls', level: 'warn' },
  },
  peerNotResponding: warn(
    '{group}: {peer} is registered at {address} and cannot be reached[: {error}]; check advertise and the firewall',
  ),
  peerDatagramsBlocked: warn(
    '{group}: {address} answers over TCP but not over UDP; messages take TCP until the firewall passes UDP',
  ),
  peerDatagramsRestored: recovery('{group}: {address} answers over UDP again'),
  peerMessageRefused: warn('{group}: a message from {remote} was refused[: {error}]'),
  peerMessageTooLarge: error('{group}: a message of {bytes} bytes is too large and was not sent'),
  snapshotChannelBroken: warn(
    '{name}: {member} or this process has restarted; no messages pass between them until a cut is restored',
  ),
  snapshotMessagesDropped: warn(
    '{name}: stopped before {member} had confirmed {messages} messages; they may be lost',
  ),
  snapshotCallbackFailed: error('{name}: your {callback} threw[: {error}]'),
}

const consensus: Section = {
  consensusMemberFailed: error(
    '{name}: this member has stopped[: {error}]; fix the cause and restart the process',
  ),
  paxosDiskStalled: warn(
    'Paxos member {id} has waited {forMs} for its disk and does not campaign until the write ends; check the volume of {folder}',
  ),
  paxosDiskRecovered: recovery('the disk of Paxos member {id} responds again after {forMs}'),
  consensusStateLarge: warn(
    '{name}: a snapshot has {sizeBytes} bytes, and blocks the event loop while it is taken; shrink the state, or move it to a database',
  ),
  consensusStateNotJson: error(
    '{name}: no snapshot can be taken[: {error}]; the log grows until a command repairs the state',
  ),
  cacheWriteBackCut: warn(
    '{cache}: stopped before {lines} modified keys had reached the directory; they are lost',
  ),
  cacheDirectoryBegan: info('{cache}: this process is the directory now, with {lines} keys'),
  cacheDirectoryDropped: info(
    '{cache}: the directory stopped without a handover to another process, so the cache is empty',
  ),
  cacheDirectoryNotElected: warn('{cache}: the directory election failed[: {error}]; retrying'),
  cacheLinesLost: warn(
    '{cache}: the lease of {owner} expired; the {lines} keys that it owned are lost',
  ),
}

const gossip: Section = {
  memberJoined: debug('{name}: {member} has joined'),
  memberSuspected: debug('{name}: {member} is not responding and is suspect'),
  memberLeft: debug('{name}: {member} has left'),
  memberFailed: info('{name}: {member} did not respond and is considered dead'),
  memberNameTaken: warn(
    '{name}: the process at {address} has the same name as this one and replaces it in the list; give each process its own name',
  ),
  detectorPaused: debug(
    '{name}: this process was paused for {forMs}; other members are not suspected for that time',
  ),
  gossipStateFull: error(
    '{name}: the state is too large to merge the entries of {peer}; the replicas differ until you delete entries',
  ),
  gossipNotHandedOver: warn(
    '{name}: stopped before another process had the same state; the last changes may be lost',
  ),
}

const keyspaces: Section = {
  copyNotReady: warn(
    '{kind} {name}: this member started empty and serves nothing yet[: {error}]; replace no other member until it has recovered',
  ),
  copyNotHandedOver: warn(
    '{kind} {name}: stopped before the new members {members} had copied its data; keep its folder and start it again',
  ),
  copyClockAhead: warn(
    '{kind} {name}: a write is {aheadMs} ahead of this clock, so a member has had a wrong clock; until then the earlier of two concurrent writes may win',
  ),
  copyNotWritten: error(
    '{kind} {name}: this member cannot write its file[: {error}]; it confirms nothing until it can',
  ),
}

const hashTables: Section = {
  hashTableFilled: warn(
    '{table}: this process is full, and new values go to others; add processes or shorten retainMs',
  ),
  hashTableHandoverCut: warn(
    '{table}: drainMs ended before {values} values were handed over; each has lost a replica',
  ),
}

export const protocolSections: Readonly<Record<string, Section>> = {
  'Raft groups': raft,
  'Peers and snapshots': peers,
  'Consensus and coherence': consensus,
  'Failure detectors and gossip': gossip,
  'Clocks and keyspaces': keyspaces,
  'Hash tables': hashTables,
}
