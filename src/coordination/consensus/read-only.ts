/**
 * Reads of a replica's state that cannot change it: a member whose state differs from the others' would stay wrong.
 */

/**
 * Calls `look` with a read-only view, which costs nothing for the parts that it does not touch. If it writes (`sort`, say) or
 * fails on the view (as `structuredClone` does), it is called again with a full copy.
 */
export function lookAt<State, Seen>(state: State, look: (state: State) => Seen): Seen {
  const views = new Map<object, object>()
  let hasWritten = false

  function refuse(): boolean {
    hasWritten = true
    return false
  }

  const handler: ProxyHandler<object> = {
    get: (target, key) => viewOf(Reflect.get(target, key)),
    set: refuse,
    defineProperty: refuse,
    deleteProperty: refuse,
    preventExtensions: refuse,
    setPrototypeOf: refuse,
  }

  function viewOf(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value
    const view = views.get(value) ?? new Proxy(value, handler)
    views.set(value, view)
    return view
  }

  try {
    const seen = look(viewOf(state) as State)
    if (!hasWritten) return seen
  } catch {
    // An error of `look` itself is thrown again below.
  }
  return look(structuredClone(state))
}
