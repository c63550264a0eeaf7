/**
 * Reads of a replica's state that cannot change it: a member whose state differs from the others' would stay wrong.
 */

/**
 * Calls `select` with a read-only view, which costs nothing for the parts that it does not touch. If it writes (`sort`, say) or
 * fails on the view (as `structuredClone` does), it is called again with a full copy.
 */
export function readState<State, Result>(state: State, select: (state: State) => Result): Result {
  const views = new Map<object, object>()
  let hasWritten = false

  function rejectWrite(): boolean {
    hasWritten = true
    return false
  }

  const handler: ProxyHandler<object> = {
    get: (target, key) => viewOf(Reflect.get(target, key)),
    set: rejectWrite,
    defineProperty: rejectWrite,
    deleteProperty: rejectWrite,
    preventExtensions: rejectWrite,
    setPrototypeOf: rejectWrite,
  }

  function viewOf(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value
    const view = views.get(value) ?? new Proxy(value, handler)
    views.set(value, view)
    return view
  }

  try {
    const result = select(viewOf(state) as State)
    if (!hasWritten) return result
  } catch {
    // An error of `select` itself is thrown again below.
  }
  return select(structuredClone(state))
}
