/**
 * `Runtime` is the only access to everything nondeterministic: time, randomness, network, disk, SQL and background tasks.
 * Production uses the Node implementation, and the simulator provides one that is driven by a seed. Code that bypasses it
 * cannot be simulated, so a check in CI rejects it.
 */
import type { Clock, Timers } from './clock.ts'
import type { Disk } from './disk.ts'
import type { Network } from './network.ts'
import type { ChildProcesses } from './processes/child-processes.ts'
import type { RandomSource } from './random.ts'
import type { SqlEngine } from './sql.ts'
import type { CallGate, HandlerThread, Tasks, Thread } from './tasks.ts'

export interface Runtime {
  /** Identifies this process. The names are for people and logs. Compare processes by `incarnation`. */
  readonly identity: ProcessIdentity
  readonly clock: Clock
  /** Measures leases instead of `clock`. Only a test node has one: it stands still while idle time is skipped. */
  readonly leaseClock?: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly cryptography: Cryptography
  readonly network: Network
  readonly disk: Disk
  /** Absent in the simulator. The caller closes them. */
  readonly childProcesses?: () => Promise<ChildProcesses>
  /** How much heap long-lived objects may take before the process ends. Absent in the simulator. */
  readonly heapLimitBytes?: () => Promise<number>
  readonly sql: SqlEngine
  readonly tasks: Tasks
  /** Only a node's runtime has it: tasks that the node's `stop` does not wait for, because they end with the runtime. */
  readonly detachedTasks?: Tasks
  /** Only a node's runtime has it. */
  readonly callGate?: CallGate
  /**
   * Runs `stop` when the runtime closes, while its timers and network still work. Absent if the runtime never closes.
   * @param stop must not reject.
   * @returns A function that unregisters it.
   */
  readonly beforeClose?: (stop: () => Promise<void>) => () => void
  /**
   * Starts a worker thread for the function that a module exports under `name`. Absent in the simulator.
   * @throws {ConfigurationError} the module does not load, or has no such function.
   */
  readonly startThread?: (moduleUrl: string, name: string) => Promise<Thread>
  /**
   * Starts a worker thread for the handler of a job, which is the module's default export. Absent in the simulator.
   * @throws {ConfigurationError} the module does not load, or has no such function.
   */
  readonly startHandlerThread?: (moduleUrl: string) => Promise<HandlerThread>
  /**
   * Marks a turn of a workflow function: until the returned function is called, nothing but that function runs. Meanwhile an
   * unhandled rejection or uncaught exception goes to the listener, and does not end the process.
   */
  readonly guardTurn?: (listener: TurnListener) => () => void
  /** Only a test node has it. Its clock can repeat, so the ids of a run's steps also get this text, which differs for each run. */
  readonly runSalt?: () => string
  /**
   * Only a test node has it. It ends the ids that sagas, commits and schedules derive from a name or a time, so that two tests
   * never send the same idempotency key to a system that they share. It stays the same for the life of the store.
   */
  readonly idSuffix?: string
  readonly probe: Probe
}

export interface TurnListener {
  /** The run that the turn belongs to. */
  readonly about: { readonly workflow: string; readonly id: string }
  /** The function went on from an await of its own, so other callbacks can run before the turn ends. Only rejections are caught. */
  readonly isShared?: boolean
  /** Called when a promise of the turn rejects without a handler. */
  onUnhandledRejection(promise: unknown, reason: unknown): void
  /** The function has awaited such a promise after all. */
  onRejectionHandled(promise: unknown): void
  /** Called when a callback of the turn throws. */
  onUncaughtException(error: unknown): void
}

export interface ProcessIdentity {
  /** The machine: processes of one machine share its disk and its monotonic clock. */
  readonly machine: string
  /** The process on that machine, stable over restarts: `order-1`. */
  readonly process: string
  /** Unique for every start of every process, never reused: 128 random bits in hex. */
  readonly incarnation: string
}

/** The platform's symmetric cryptography. It is synchronous and deterministic, so a seed reproduces it. */
export interface Cryptography {
  /** 32 bytes by HKDF-SHA-256. */
  deriveKey(secret: string, salt: string, purpose: string): Uint8Array
  /** HMAC-SHA-256, in hex. */
  hmac(key: Uint8Array, text: string): string
  /** AES-256-GCM. @param nonce 24 hex digits, never twice with one key. @returns nonce, ciphertext and tag in Base64url. */
  encrypt(key: Uint8Array, nonce: string, text: string, associated: string): string
  /** @returns `undefined` if the key, the ciphertext or the associated data differ. */
  decrypt(key: Uint8Array, encrypted: string, associated: string): string | undefined
  /** `encrypt` for bytes, without Base64. Encrypted backups need it. */
  encryptBytes?(key: Uint8Array, nonce: string, plain: Uint8Array, associated: string): Uint8Array
  /** `decrypt` for bytes. */
  decryptBytes?(key: Uint8Array, encrypted: Uint8Array, associated: string): Uint8Array | undefined
}

/** Hooks for the simulator. In production both do nothing and cost one call. */
export interface Probe {
  /**
   * Writes a line into the trace and the timeline. `data` must be JSON. If it has an integer `term` and a `role`, the timeline
   * shows the process in that term's colour until the next such note.
   */
  note(kind: string, data?: unknown): void
  /**
   * Whether to take an unusual but legal path here, such as a short batch or an early timeout. It is always `false` in
   * production, and true for some seeds in the simulator. `label` names the call site.
   */
  chance(label: string): boolean
}
