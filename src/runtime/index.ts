export type { Clock, Timer, TimerOptions, Timers } from './clock.ts'
export type { Disk, DiskFile, FileStatus, FolderLock, OpenMode } from './disk.ts'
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
} from './network.ts'
export { streamHighWaterBytes } from './network.ts'
export type { RandomSource } from './random.ts'
export type { Cryptography, Probe, ProcessIdentity, Runtime } from './runtime.ts'
export { sleep } from './sleep.ts'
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
} from './sql.ts'
export type { CallGate, Tasks } from './tasks.ts'
export type {
  ClientTls,
  MutualTls,
  NetworkTls,
  PreSharedKey,
  PreSharedKeys,
  Tls,
} from './tls/credentials.ts'
