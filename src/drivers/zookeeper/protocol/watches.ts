/**
 * One-shot watches of ZooKeeper: each is called once, when its node or its children have changed. They outlive a
 * connection: the next one arms them again, and the server tells what was missed.
 */
import type { JuteReader } from './jute.ts'
import { JuteWriter } from './jute.ts'
import { requestTypes } from './requests.ts'

/** `data` watches an existing znode, `exist` a missing one, and `child` the children. */
export type WatchKind = 'data' | 'exist' | 'child'

export interface Watches {
  add(kind: WatchKind, path: string, changed: () => void): void
  /** A notification of the server. */
  notify(event: JuteReader): void
  /** Messages that arm all of them on a new connection. */
  rearm(lastZxid: bigint): readonly JuteWriter[]
  /** The session is over: each is called for the last time. */
  end(): void
}

/** By the type of the event: created, deleted, changed, children changed. */
const kindsByEvent: readonly (readonly WatchKind[])[] = [
  [],
  ['data', 'exist'],
  ['data', 'exist', 'child'],
  ['data', 'exist'],
  ['child'],
]
/** Servers refuse messages of more than 1 MB. */
const rearmedCharsMax = 100_000

export function watchTable(): Watches {
  const kinds: Readonly<Record<WatchKind, Map<string, Set<() => void>>>> = {
    data: new Map(),
    exist: new Map(),
    child: new Map(),
  }

  function fire(kind: WatchKind, path: string): void {
    const listeners = kinds[kind].get(path)
    kinds[kind].delete(path)
    for (const changed of listeners ?? []) changed()
  }

  return {
    add(kind, path, changed) {
      const listeners = kinds[kind].get(path) ?? new Set()
      listeners.add(changed)
      kinds[kind].set(path, listeners)
    },
    notify(event) {
      const type = event.int()
      event.int() // the state of the connection, which we know
      const path = event.text()
      for (const kind of kindsByEvent[type] ?? []) fire(kind, path)
    },
    rearm(lastZxid) {
      const messages: JuteWriter[] = []
      for (const kind of ['data', 'exist', 'child'] as const) {
        const paths = [...kinds[kind].keys()]
        while (paths.length > 0) {
          let chars = 0
          const stop = paths.findIndex((path) => {
            chars += path.length
            return chars > rearmedCharsMax
          })
          const batch = paths.splice(0, stop < 0 ? paths.length : Math.max(1, stop))
          const head = new JuteWriter().int(-8).int(requestTypes.setWatches).long(lastZxid)
          head.texts(kind === 'data' ? batch : []).texts(kind === 'exist' ? batch : [])
          messages.push(head.texts(kind === 'child' ? batch : []))
        }
      }
      return messages
    },
    end() {
      for (const kind of ['data', 'exist', 'child'] as const) {
        for (const path of [...kinds[kind].keys()]) fire(kind, path)
      }
    },
  }
}
