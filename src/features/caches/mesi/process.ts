/**
 * The MESI machines of one process behind one address: its cache, and the directory while it has that role.
 */
import type { Machine, Outputs } from '../../../core/protocols/machine.ts'
import type { MesiCache } from '../../../core/protocols/mesi/cache.ts'
import type { MesiDirectory } from '../../../core/protocols/mesi/directory.ts'
import {
  type CacheEvent,
  type DirectoryEvent,
  isForDirectory,
  type MesiMessage,
} from '../../../core/protocols/mesi/types.ts'
import type { Handover, HandoverMessage } from './handover.ts'

export type ProcessEvent<Value> = CacheEvent<Value> | DirectoryEvent

export type ProcessMessage<Value> = MesiMessage<Value> | HandoverMessage<Value>

export interface DirectoryRole<Value> {
  readonly directory: MesiDirectory<Value>
  /** The offset from the local clock to the directory's. */
  readonly offsetMs: number
  remainingMs(): number
}

export class MesiProcess<Value> implements Machine<ProcessMessage<Value>, ProcessEvent<Value>> {
  readonly cache: MesiCache<Value>
  role: DirectoryRole<Value> | undefined
  handover: Handover<Value> | undefined
  /** The number of messages sent about cache lines, including those to this process. Lease messages are not counted. */
  messages = 0

  constructor(cache: MesiCache<Value>) {
    this.cache = cache
  }

  receive(nowMs: number, from: string, message: ProcessMessage<Value>): void {
    if (message.kind === 'handover' || message.kind === 'handover-ack') {
      this.handover?.receive(from, message)
    } else if (!isForDirectory(message)) this.cache.receive(nowMs, from, message)
    else if (this.role !== undefined) {
      const { directory, offsetMs, remainingMs } = this.role
      if (message.kind === 'renew') directory.holdUntil(nowMs + offsetMs + remainingMs())
      directory.receive(nowMs + offsetMs, from, message)
    }
  }

  tick(nowMs: number): void {
    this.cache.tick(nowMs)
    this.role?.directory.tick(nowMs + this.role.offsetMs)
  }

  wakeAtMs(): number {
    const { role } = this
    const directoryMs = role ? role.directory.wakeAtMs() - role.offsetMs : Infinity
    return Math.min(this.cache.wakeAtMs(), directoryMs)
  }

  take(): Outputs<MesiMessage<Value>, ProcessEvent<Value>> {
    const fromCache = this.cache.take()
    const fromDirectory = this.role?.directory.take()
    const outputs = fromDirectory
      ? {
          send: [...fromCache.send, ...fromDirectory.send],
          events: [...fromCache.events, ...fromDirectory.events],
        }
      : fromCache
    for (const { message } of outputs.send) if ('key' in message) this.messages += 1
    return outputs
  }
}
