/**
 * The trace shows whether a seed replays exactly. It keeps a running 64-bit hash of all events, and the last lines as text for
 * failure reports.
 */
import { hashText, mix } from '../seeded-random.ts'

export interface Trace {
  /** Adds an event to the hash. Quiet kinds, such as timers, add no line. */
  event(atUs: number, owner: string, ownerKey: number, kind: string, digest: number): void
  /** Adds a line of text, which is also hashed. */
  note(atUs: number, owner: string, kind: string, text: string): void
  /** 16 hex digits over all that was added so far. */
  hash(): string
  lines(): readonly string[]
}

const linesMax = 200
const quietKinds: ReadonlySet<string> = new Set(['timer', 'sql locked', 'sql answered'])

/** Mutable, because the ring buffer reuses its entries. */
interface Line {
  atUs: number
  owner: string
  kind: string
  text: string
}

interface KindInfo {
  readonly key: number
  readonly quiet: boolean
}

export function createTrace(): Trace {
  let left = 0x243f6a88
  let right = 0x85a308d3
  let count = 0
  const ring: Line[] = []
  const kinds = new Map<string, KindInfo>()

  function appendLine(atUs: number, owner: string, kind: string, text: string): void {
    const line = ring[count++ % linesMax]
    if (line === undefined) {
      ring.push({ atUs, owner, kind, text })
      return
    }
    line.atUs = atUs
    line.owner = owner
    line.kind = kind
    line.text = text
  }
  function updateHash(first: number, second: number, third: number): void {
    left = mix(left, first ^ second)
    right = mix(right ^ third, left)
  }
  function getKind(kind: string): KindInfo {
    let info = kinds.get(kind)
    if (info === undefined) {
      info = { key: hashText(kind), quiet: quietKinds.has(kind) }
      kinds.set(kind, info)
    }
    return info
  }

  return {
    event(atUs, owner, ownerKey, kind, digest) {
      const { key, quiet } = getKind(kind)
      updateHash(atUs | 0, ownerKey, key ^ digest)
      if (!quiet) appendLine(atUs, owner, kind, '')
    },
    note(atUs, owner, kind, text) {
      updateHash(atUs | 0, hashText(text), getKind(kind).key)
      appendLine(atUs, owner, kind, text)
    },
    hash: () => left.toString(16).padStart(8, '0') + right.toString(16).padStart(8, '0'),
    lines() {
      const start = count > linesMax ? count % linesMax : 0
      return [...ring.slice(start), ...ring.slice(0, start)].map(format)
    },
  }
}

function format({ atUs, owner, kind, text }: Line): string {
  const time = (atUs / 1_000).toFixed(3).padStart(12)
  return `${time}  ${owner.padEnd(18)} ${kind}${text === '' ? '' : `  ${text}`}`
}
