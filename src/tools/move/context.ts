/**
 * The options of a move, and what its steps share.
 */
import type { MovablePort } from '../../core/ports/transfer/move-mark.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Stores } from './checks.ts'
import type { StoreAddress } from './store.ts'

export interface MoveOptions {
  readonly runtime: Runtime
  readonly namespace: string
  readonly from: StoreAddress
  readonly to: StoreAddress
  /** Default: all that both engines offer. */
  readonly ports?: readonly MovablePort[] | undefined
  /** Deletes the data that the target has in these ports. */
  readonly replace?: boolean | undefined
  /** Gets a description of the current step, after each page. */
  readonly progress?: ((text: string) => void) | undefined
  /** How long the leases of a process that may have crashed are watched. Default: 15_000. */
  readonly watchMs?: number | undefined
  /** How long nodes rely on a reading of the mark. Default: as the source says. */
  readonly markValidMs?: number | undefined
  /** Another move counts as crashed after this long without a heartbeat. Default: 3_000. */
  readonly silenceMs?: number | undefined
}

export interface Move extends Stores {
  readonly options: MoveOptions
  readonly ports: readonly MovablePort[]
  /** Also those that move under the mark of `records`. */
  readonly copiedPorts: readonly MovablePort[]
  readonly id: string
  progress(text: string): void
}
