/**
 * A cache store that lives in the memory of the processes and is kept coherent by MESI. A cache line holds the value of a key
 * (`copy`) and its fill lease (`right`), so a write or the loss of the line revokes that lease. The protocol is loaded on
 * first use.
 */

import { ClosedError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { CacheAnswer, CacheStore, FillRight } from '../../../core/ports/data/cache-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { type Eviction, lru } from '../eviction.ts'
import type { Settings } from '../options.ts'
import type { MesiHost } from './host.ts'

/** Times are on the directory's clock. */
export interface CacheLine {
  readonly copy?: { readonly text: string; readonly untilMs: number } | undefined
  readonly right?: { readonly token: string; readonly untilMs: number }
}

export interface CoherentStore {
  /** The eviction policy for the decoded values in this process. */
  readonly eviction: Eviction
  open(): Promise<CacheStore>
  /** Returns whether this process may read the key without contacting the directory. */
  holds(key: string): boolean
  close(drainMs: number): Promise<void>
}

const loadHost = lazyModule(() => import('./host.ts'))
const valueMaxBytes = 524_288

export function createCoherentStore<Value>(
  node: HoldfastNode,
  { name, timeoutMs, ttlMs = 6_000, near }: Settings<Value>,
): CoherentStore {
  if (near?.bytesMax !== undefined || near?.outageMs !== undefined) {
    throw new InvalidArgumentError(
      `near of the cache "${name}" takes only entriesMax, because MESI counts lines and serves no unconfirmed value; remove bytesMax and outageMs`,
    )
  }
  const eviction = lru({ entriesMax: near?.entriesMax ?? 10_000 })
  let host: MesiHost<CacheLine> | undefined
  let isClosed = false
  async function begin(): Promise<CacheStore> {
    if (isClosed) throw new ClosedError(`the cache "${name}" was stopped`)
    const { openMesiHost } = await loadHost()
    host = await openMesiHost(node, { name, timeoutMs, ttlMs, linesMax: eviction.entriesMax })
    return createStore(node, host)
  }
  const open = openOnce(begin)
  return {
    eviction,
    open,
    holds: (key) => host?.holds(key) ?? false,
    async close(drainMs) {
      isClosed = true
      await open.settled()
      await host?.close(drainMs)
    },
  }
}

function createStore({ runtime }: HoldfastNode, host: MesiHost<CacheLine>): CacheStore {
  const leftMsOf = (part: { readonly untilMs: number } | undefined): number =>
    part === undefined ? 0 : Math.max(0, part.untilMs - host.clockMs())

  function toResponse(line: CacheLine | undefined, lease?: FillRight): CacheAnswer {
    const leftMs = leftMsOf(line?.copy)
    return { value: leftMs > 0 ? line?.copy?.text : undefined, leftMs, right: lease }
  }
  /** Validates the size now, and returns a function that builds the line once the directory's clock is known. */
  function prepareLine(text: string, retainMs: number): () => CacheLine {
    if (3 * text.length > valueMaxBytes) {
      requireInteger(
        'the size in bytes of a value',
        new TextEncoder().encode(text).length,
        0,
        valueMaxBytes,
      )
    }
    return () => ({ copy: { text, untilMs: host.clockMs() + retainMs } })
  }
  async function updateIfLeased(
    { key, token }: FillRight,
    change: (line: CacheLine) => CacheLine | undefined,
  ): Promise<boolean> {
    let wasValid = false
    await host.request(key, (line) => {
      if (line?.right?.token !== token) return line
      wasValid = true
      return change(line)
    })
    return wasValid
  }

  return {
    capabilities: {
      valueMaxBytes,
      stepMs: 1,
      watchEveryMs: 0,
      revives: 'never',
      reportsDrops: true,
    },
    async read(space, key, claim) {
      const seen = await host.request(key)
      if (claim === undefined) return toResponse(seen)
      const isFree = (line: CacheLine | undefined): boolean =>
        leftMsOf(line?.right) === 0 && leftMsOf(line?.copy) <= claim.staleMs
      if (!isFree(seen)) return toResponse(seen)
      const token = runtime.random.id('cache-fill')
      const claimed = await host.request(key, (line) =>
        isFree(line)
          ? { copy: line?.copy, right: { token, untilMs: host.clockMs() + claim.ttlMs } }
          : line,
      )
      return toResponse(
        claimed,
        claimed?.right?.token === token ? { space, key, token } : undefined,
      )
    },
    fill: async (lease, text, retainMs) => updateIfLeased(lease, prepareLine(text, retainMs)),
    release: async (lease) => void (await updateIfLeased(lease, ({ copy }) => copy && { copy })),
    put: async (_, key, text, retainMs) =>
      void (await host.request(key, prepareLine(text, retainMs))),
    async drop(_, keys, onDropped) {
      const dropOne = (key: string) =>
        host.request(key, (line) => void onDropped?.(key, toResponse(line)))
      await Promise.all(keys.map(dropOne))
    },
    watch: (_, changed) => host.changes.add(changed),
  }
}
