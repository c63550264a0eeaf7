export type { Clock, Timer, TimerOptions, Timers } from '../core/runtime/clock.ts'
export type { Disk, DiskFile, FileStatus, FolderLock, OpenMode } from '../core/runtime/disk.ts'
export type {
  ByteStream,
  ConnectOptions,
  Datagram,
  DatagramSocket,
  Listener,
  ListenOptions,
  Network,
  StreamOptions,
  StreamReceiver,
} from '../core/runtime/network.ts'
export { streamHighWaterBytes } from '../core/runtime/network.ts'
export type { RandomSource } from '../core/runtime/random.ts'
export type { Cryptography, Probe, ProcessIdentity, Runtime } from '../core/runtime/runtime.ts'
export { sleep } from '../core/runtime/sleep.ts'
export type {
  SqlBatch,
  SqlEngine,
  SqlFile,
  SqlOpenOptions,
  SqlOutcome,
  SqlResult,
  SqlRow,
  SqlStatement,
  SqlValue,
} from '../core/runtime/sql.ts'
export type { CallGate, Tasks } from '../core/runtime/tasks.ts'
export type {
  ClientTls,
  MutualTls,
  NetworkTls,
  PreSharedKey,
  PreSharedKeys,
  Tls,
} from '../core/runtime/tls/credentials.ts'
