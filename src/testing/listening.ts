/**
 * A test fixture: an observer that records events.
 */
import type { Fields, Observer } from '../observability/index.ts'

export interface HeardEvent extends Fields {
  readonly name: string
}

/** For `another({ observe: [observer] })`. */
export function listening(): {
  readonly events: HeardEvent[]
  readonly observer: Partial<Observer>
} {
  const events: HeardEvent[] = []
  return { events, observer: { event: (name, fields) => void events.push({ ...fields, name }) } }
}
