/**
 * A runtime that injects faults between a store and its engine. It can cut connections and SQLite files, and delay or drop
 * replies. A conformance case can thus fail one client while the process keeps running.
 */
import { OutcomeUnknownError, UnavailableError } from '../../core/errors/errors.ts'
import type { ByteStream, StreamReceiver } from '../../core/runtime/network.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { SqlBatch, SqlFile, SqlOutcome } from '../../core/runtime/sql.ts'
import type { FaultyNetwork } from './network-fixture.ts'

export interface FaultyRuntime {
  readonly runtime: Runtime
  readonly network: FaultyNetwork
  /** Whether the store has reached its engine through this runtime. */
  isUsed(): boolean
  /** Batches that were sent to SQLite files; absent if none was opened. */
  batches(): number | undefined
}

interface PendingReply {
  arrive(): void
  lose(): void
}

export function faultyRuntime(inner: Runtime): FaultyRuntime {
  const held = new Set<PendingReply>()
  const streams = new Set<() => void>()
  let isDisconnected = false
  let isHeld = false
  let isUsed = false
  let batches: number | undefined

  /** Delivers a reply now or, if replies are held, when the network heals. */
  function deliver(reply: PendingReply): void {
    if (isHeld) held.add(reply)
    else reply.arrive()
  }

  function reset(): void {
    for (const abort of [...streams]) abort()
    for (const reply of held) reply.lose()
    held.clear()
  }

  async function run(file: SqlFile, batch: SqlBatch): Promise<SqlOutcome> {
    if (isDisconnected) throw new UnavailableError('the file is unavailable')
    batches = (batches ?? 0) + 1
    const outcome = await file.run(batch)
    return new Promise((resolve, reject) => {
      deliver({
        arrive: () => resolve(outcome),
        lose() {
          const ErrorClass = batch.mode === 'read' ? UnavailableError : OutcomeUnknownError
          reject(new ErrorClass('the answer was lost'))
        },
      })
    })
  }

  function faultyStream(stream: ByteStream): ByteStream {
    let receiver: StreamReceiver | undefined
    let isOver = false
    const abort = (): void => {
      streams.delete(abort)
      isOver = true
      stream.destroy()
      receiver?.failed(new Error('the connection was reset'))
    }
    streams.add(abort)
    const later = (notify: () => void): void =>
      deliver({ arrive: () => void (isOver || notify()), lose() {} })
    const end = (): void => {
      isOver = true
      streams.delete(abort)
    }
    return {
      ...stream,
      receive(target) {
        receiver = target
        stream.receive({
          data: (bytes) => later(() => target.data(bytes)),
          ended() {
            later(() => {
              end()
              target.ended()
            })
          },
          failed(error) {
            later(() => {
              end()
              target.failed(error)
            })
          },
        })
      },
      destroy() {
        end()
        stream.destroy()
      },
    }
  }

  return {
    isUsed: () => isUsed,
    batches: () => batches,
    network: {
      reset,
      cut() {
        isDisconnected = true
        reset()
      },
      hold() {
        isHeld = true
      },
      heal() {
        isDisconnected = false
        isHeld = false
        for (const reply of held) reply.arrive()
        held.clear()
      },
    },
    runtime: {
      ...inner,
      network: {
        ...inner.network,
        async connect(address, options) {
          isUsed = true
          if (isDisconnected) throw new UnavailableError(`${address} is unavailable`)
          return faultyStream(await inner.network.connect(address, options))
        },
      },
      sql: {
        async open(options) {
          isUsed = true
          batches ??= 0
          const file = await inner.sql.open(options)
          return { ...file, run: (batch) => run(file, batch) }
        },
      },
    },
  }
}
