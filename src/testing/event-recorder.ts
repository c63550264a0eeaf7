/**
 * A test fixture: an observer that records events.
 */
import type { Fields, Observer } from '../core/observability/observer.ts'

export interface RecordedEvent extends Fields {
  readonly name: string
}

/** For `another({ observe: [observer] })`. */
export function eventRecorder(): {
  readonly events: RecordedEvent[]
  readonly observer: Partial<Observer>
} {
  const events: RecordedEvent[] = []
  return { events, observer: { event: (name, fields) => void events.push({ ...fields, name }) } }
}
