/**
 * A test fixture: an observer that keeps the events of nodes.
 */
import {
  type Fields,
  type Observer,
  silentObserver,
} from '../../src/core/observability/observer.ts'

export function recordedEvents(): { readonly observe: Observer[]; of(name: string): Fields[] } {
  const events: { readonly name: string; readonly fields: Fields }[] = []
  return {
    observe: [
      { ...silentObserver, event: (name, fields = {}) => void events.push({ name, fields }) },
    ],
    of: (name) => events.filter((one) => one.name === name).map(({ fields }) => fields),
  }
}
