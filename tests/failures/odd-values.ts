/**
 * Values that JavaScript can throw and that careless error handling trips over, and a test that throws each of them from
 * each callback of a table. An unhandled rejection or a failed background task fails the simulated run.
 */
import { describe, expect, it } from 'vitest'
import { isHoldfastError } from '../../src/core/errors/errors.ts'
import { levelOf } from '../../src/core/observability/event-catalogue.ts'
import { eventSentence } from '../../src/core/observability/event-sentence.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { type NodeFixture, withNode } from '../../src/testing/with-node.ts'

const password = 'hunter2-hunter2'

function thrower(): never {
  throw new Error('a getter was read')
}

export const oddValues: Record<string, () => unknown> = {
  null: () => null,
  undefined: () => undefined,
  'a symbol': () => Symbol('odd'),
  'an object without a prototype': () => Object.assign(Object.create(null), { status: 400 }),
  'a circular cause': () => {
    const error = new Error('circular')
    return Object.assign(error, { cause: new Error('inner', { cause: error }) })
  },
  'getters that throw': () => {
    const fields = ['stack', 'message', 'name', 'cause', 'code', 'status', 'details', 'toString']
    const error = new Error('hidden')
    for (const field of fields) Object.defineProperty(error, field, { get: thrower })
    return error
  },
  'a message that is a list': () => Object.assign(new Error(), { message: ['a', 'b'] }),
  'a revoked proxy': () => {
    const { proxy, revoke } = Proxy.revocable({}, {})
    revoke()
    return proxy
  },
  'a password, NUL and half a letter': () =>
    new Error(`postgres://app:${password}@db/shop \0 \ud800`),
}

export interface CallbackFixture extends NodeFixture {
  /** Pass it as the callback, or call it from there. */
  fail(): never
  /** Lets virtual time pass. */
  wait(ms: number): Promise<void>
}

/**
 * A row makes its callback run. The failure counts as reported if the row rejects (the caller got it), returns `true` (the
 * row found it in a result), or the node emits a warning or an error.
 */
export type CallbackRow = (fixture: CallbackFixture) => Promise<unknown>

export function oddValueTests(rows: Record<string, CallbackRow>): void {
  describe.each(Object.entries(rows))('%s', (_, row) => {
    it.each(Object.entries(oddValues))('reports %s', (_, make) => {
      const thrown = make()
      const lines: string[] = []
      let calls = 0
      const fail = (): never => {
        calls += 1
        throw thrown
      }
      const event = (name, fields) => {
        if (!['warn', 'error'].includes(levelOf(name, fields))) return
        lines.push(`${eventSentence(name, fields)} ${JSON.stringify(fields)}`)
      }
      const body = async (fixture: NodeFixture): Promise<void> => {
        const wait = (ms: number) => sleep(fixture.node.runtime.timers, ms)
        let isReported: boolean
        try {
          isReported = (await row({ ...fixture, fail, wait })) === true
        } catch (error) {
          // Anything else is a failure of the row, or of the error handling.
          if (error !== thrown && !isHoldfastError(error)) throw error
          if (error !== thrown) expect(error.message).not.toMatch(/hunter2|a getter was read/)
          isReported = true
        }
        await wait(100)
        expect(calls, 'calls of the callback').toBeGreaterThan(0)
        expect(isReported || lines.length > 0, 'the failure is reported').toBe(true)
        expect(lines.join('\n')).not.toMatch(
          /hunter2|a getter was read|Cannot convert|been revoked/,
        )
      }
      return withNode(body, { observe: [{ event }] })()
    })
  })
}
