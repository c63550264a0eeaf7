/**
 * The state within a snapshot: JSON, and marks for what JSON would change. Without them `apply` could behave differently on
 * a member that has restored a snapshot than on one that has not.
 */
import { isContainer } from '../json.ts'

/** A position counts the values in the order of the JSON text. A number says: this is the object at that position. */
type Mark = 'undefined' | 'no-prototype' | number
export type StoredState = readonly [json: unknown, marks: readonly [position: number, Mark][]]

/** @returns a `StoredState` as text. @throws {InvalidArgumentError} the state holds a `Map`, a `Date` or the like. */
export function storeState(subject: string, state: unknown): string {
  const marks = collectMarks(subject, state)
  let position = 0
  function unlessMarked(_: string, value: unknown): unknown {
    const mark = marks.get(position++)
    return mark === undefined || mark === 'no-prototype' ? value : null
  }
  const json = marks.size > 0 ? JSON.stringify(state, unlessMarked) : JSON.stringify(state)
  return `[${json},${JSON.stringify([...marks])}]`
}

function collectMarks(subject: string, state: unknown): ReadonlyMap<number, Mark> {
  const marks = new Map<number, Mark>()
  const positions = new Map<object, number>()
  let count = 0
  function visit(value: unknown): void {
    const position = count++
    if (!isContainer(subject, value)) return
    const first = positions.get(value)
    if (first !== undefined) return void marks.set(position, first)
    positions.set(value, position)
    if (Object.getPrototypeOf(value) === null) marks.set(position, 'no-prototype')
    if (Array.isArray(value)) for (const item of value) visit(item)
    else for (const part of Object.values(value)) visitProperty(part)
  }
  function visitProperty(value: unknown): void {
    if (value === undefined) marks.set(count++, 'undefined')
    else visit(value)
  }
  visit(state)
  return marks
}

export function restoreState([json, list]: StoredState): unknown {
  const marks = new Map(list)
  const objects = new Map<number, object>()
  let count = 0
  function restore(value: unknown): unknown {
    const position = count++
    const mark = marks.get(position)
    if (mark === 'undefined') return undefined
    if (typeof mark === 'number') return objects.get(mark)
    if (typeof value !== 'object' || value === null) return value
    if (mark === 'no-prototype') Object.setPrototypeOf(value, null)
    objects.set(position, value)
    const parts = value as Record<string, unknown>
    for (const key of Object.keys(parts)) parts[key] = restore(parts[key])
    return value
  }
  return marks.size > 0 ? restore(json) : json
}
