/** A clock and timers that move when the test says so. */
export function world() {
  let nowMs = 0
  const due = new Map()
  const events = []
  const sections = new Map()
  const schedule = (delayMs, callback) => {
    const atMs = Math.ceil(nowMs + delayMs)
    const callbacks = due.get(atMs) ?? new Set()
    due.set(atMs, callbacks.add(callback))
    return { cancel: () => callbacks.delete(callback) }
  }
  return {
    events,
    sections,
    runtime: { clock: { monotonicMs: () => nowMs }, timers: { schedule } },
    observer: {
      event: (name, fields) => events.push({ name, ...fields }),
      count() {},
      snapshot(name, read) {
        sections.set(name, read)
        return () => sections.delete(name)
      },
    },
    pass(ms, eachMs = () => {}) {
      for (const end = nowMs + ms; nowMs < end;) {
        nowMs += 1
        for (const callback of due.get(nowMs) ?? []) callback()
        due.delete(nowMs)
        eachMs(nowMs)
      }
    },
  }
}
