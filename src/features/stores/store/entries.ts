/**
 * The entries of one store on its engine, by stored key. It opens the port, checks sizes and drives the sweeper.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { throwReadError } from '../../../core/errors/read-error.ts'
import {
  type EntryWrite,
  entrySpacePrefix,
  type KeyRange,
  mayCreate,
  type VersionedEntry,
} from '../../../core/ports/data/entry-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Lifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { composedEntries } from './composed-entries.ts'
import { createSweeper } from './sweeper.ts'

export interface Entries {
  open(): Promise<unknown>
  get(key: string, needsVersion: boolean): Promise<VersionedEntry | undefined>
  put(write: EntryWrite): Promise<boolean>
  keys(range: KeyRange): Promise<readonly string[]>
  stop(): Promise<void> | undefined
}

export function createEntries(node: HoldfastNode, name: string, lifecycle: Lifecycle): Entries {
  const { signal, stopping } = lifecycle
  const subject = `the store "${name}"`
  const space = entrySpacePrefix + name
  const open = openOnce(async () => {
    const records = await node.port('stores', space)
    const { valueMaxBytes, idlePollMs } = records.capabilities
    const engine = records.entries ?? composedEntries(node.runtime, subject, records)
    const sweep = engine.sweep?.bind(engine, space)
    const sweeper = sweep && createSweeper(node, { subject, signal: stopping, idlePollMs, sweep })
    return { engine, sweeper, valueMaxBytes }
  })

  /** This is not `async`, because each promise is a measurable share of a batched call. */
  function use<Result>(
    call: (opened: NonNullable<typeof open.current>) => Promise<Result>,
  ): Promise<Result> {
    try {
      signal.throwIfAborted()
      if (open.current === undefined) return open().then(() => use(call))
      open.current.sweeper?.onUse()
      return call(open.current)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  function requireFits(value: string | undefined, bytesMax: number): void {
    if (value === undefined || value.length * 3 <= bytesMax) return
    const bytes = new TextEncoder().encode(value).length
    if (bytes <= bytesMax) return
    const message = `an entry of ${subject} has ${bytes} bytes; expected at most ${bytesMax}`
    throw new InvalidArgumentError(message, { details: { subject: 'value', bytes, bytesMax } })
  }

  return {
    open,
    get: (key, needsVersion) =>
      use(({ engine }) => engine.get(space, key, needsVersion)).catch(throwReadError),
    keys: (range) => use(({ engine }) => engine.keys(space, range)).catch(throwReadError),
    put: (write) =>
      use(({ engine, sweeper, valueMaxBytes }) => {
        requireFits(write.value, valueMaxBytes)
        const written = engine.put(space, write)
        const swept = mayCreate(write) && sweeper?.onCreate()
        return swept ? written.then((result) => swept.then(() => result)) : written
      }),
    stop: () => open.current?.sweeper?.stop(),
  }
}
