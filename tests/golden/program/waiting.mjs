export async function until(holds) {
  while (!(await holds())) await new Promise((resolve) => setTimeout(resolve, 25))
}

export async function all(iterable) {
  const items = []
  for await (const item of iterable) items.push(item)
  return items
}

/** Work that the writer leaves in flight: `pass()` never returns there, and returns `'read'` in the reader. */
export function gate(mode) {
  let isReached = false
  return {
    pass() {
      isReached = true
      return mode === 'write' ? new Promise(() => {}) : mode
    },
    reached: () => until(() => isReached),
  }
}

export const yearMs = 365 * 86_400_000
