/**
 * An observable, immutable list of endpoints. It returns the same array until something changes, so readers can compare arrays
 * by identity.
 */
import { desiredState } from '../../../core/primitives/registration/desired-state.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import type { Endpoint } from '../endpoint.ts'

/** What changed between two lists, by endpoint id. */
export interface EndpointDiff {
  readonly added: readonly Endpoint[]
  readonly removed: readonly Endpoint[]
  /** The new description of endpoints whose weight, address or metadata changed. */
  readonly updated: readonly Endpoint[]
}

export interface EndpointList {
  endpoints(): readonly Endpoint[]
  /** @returns `undefined` if nothing differs. */
  replace(endpoints: readonly Endpoint[]): EndpointDiff | undefined
  subscribe(changed: (diff: EndpointDiff) => void): () => void
  /** Marks the list as loaded, even if it is empty. */
  settle(): void
  settled(signal?: AbortSignal): Promise<void>
  /** Rejects current and later waits, unless the list has been loaded. */
  close(reason: Error): void
}

export function endpointList(): EndpointList {
  let current: readonly Endpoint[] = Object.freeze([])
  const first = desiredState(undefined)
  const changes = subscribers<EndpointDiff>()

  return {
    endpoints: () => current,

    replace(endpoints) {
      const diff = diffEndpoints(current, endpoints)
      if (diff === undefined) return undefined
      current = Object.freeze([...endpoints])
      changes.notify(diff)
      return diff
    },

    subscribe: changes.add,
    settle: () => first.markApplied(first.version()),
    settled: first.waitUntilApplied,
    close(reason) {
      first.close(reason)
      changes.clear()
    },
  }
}

function diffEndpoints(
  before: readonly Endpoint[],
  after: readonly Endpoint[],
): EndpointDiff | undefined {
  const former = new Map(before.map((endpoint) => [endpoint.id, endpoint]))
  const added: Endpoint[] = []
  const updated: Endpoint[] = []
  for (const endpoint of after) {
    const previous = former.get(endpoint.id)
    if (previous === undefined) added.push(endpoint)
    else if (!isSame(previous, endpoint)) updated.push(endpoint)
    former.delete(endpoint.id)
  }
  const removed = [...former.values()]
  const isEqual = added.length + removed.length + updated.length === 0
  return isEqual ? undefined : { added, removed, updated }
}

function isSame(left: Endpoint, right: Endpoint): boolean {
  if (left === right) return true
  if (left.weight !== right.weight || left.address !== right.address) return false
  const a = Object.entries(left.metadata)
  const b = right.metadata
  return a.length === Object.keys(b).length && a.every(([key, value]) => b[key] === value)
}
