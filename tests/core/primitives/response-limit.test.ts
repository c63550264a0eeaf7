import { expect, it } from 'vitest'
import {
  createResponseLimit,
  isStoreOverloaded,
} from '../../../src/core/primitives/calls/response-limit.ts'

/** An event loop whose turns take as long as the test says. */
function eventLoop() {
  const pending = new Set<{ atMs: number; callback(): void }>()
  let nowMs = 0
  const timers = {
    defer: queueMicrotask,
    schedule(delayMs: number, callback: () => void) {
      const timer = { atMs: nowMs + delayMs, callback }
      pending.add(timer)
      return { cancel: () => pending.delete(timer) }
    },
  }
  async function turns(count: number, eachMs: number, onTurn = () => {}) {
    for (let turn = 0; turn < count; turn += 1) {
      nowMs += eachMs
      for (const timer of [...pending])
        if (timer.atMs <= nowMs && pending.delete(timer)) timer.callback()
      onTurn()
      await new Promise(setImmediate)
    }
  }
  const runtime = { timers, clock: { monotonicMs: () => nowMs } }
  const limit = createResponseLimit(
    { runtime, observer: { event() {} } },
    { subject: 'the store', timeoutMs: 1_000 },
  )
  const store = {}
  const errors: unknown[] = []
  limit(store, new Promise(() => {})).catch((error) => errors.push(error))
  return { turns, errors, answerAnother: () => void limit(store, Promise.resolve()) }
}

it('ends a call at the limit if the store is silent', async () => {
  const { turns, errors } = eventLoop()
  await turns(99, 10)
  expect(errors).toEqual([])
  await turns(1, 10)
  expect(errors.map(isStoreOverloaded)).toEqual([false])
})

it('does not blame the store for a blocked event loop', async () => {
  const { turns, errors } = eventLoop()
  await turns(8, 2_000)
  expect(errors).toEqual([])
  await turns(100, 10)
  expect(errors).toHaveLength(1)
})

it('ends a call as overloaded at five times the limit while others are answered', async () => {
  const { turns, errors, answerAnother } = eventLoop()
  await turns(499, 10, answerAnother)
  expect(errors).toEqual([])
  await turns(1, 10)
  expect(errors.map(isStoreOverloaded)).toEqual([true])
})
