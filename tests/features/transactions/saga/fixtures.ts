/**
 * What the tests of remote steps, lists and parked sagas share.
 */

import { saga } from '../../../../src/api/transactions.ts'
import { decisionSpace } from '../../../../src/core/primitives/decision/conditional-write.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'

export const define = (node, options = {}) => saga(node, 'order', { version: 1, ...options })
export const never = () => new Promise(() => {})
export const fail = () => Promise.reject(new Error('down'))
export const pass = (node, ms: number) => sleep(node.runtime.timers, ms)

/** Responds as the script says, with a status or by a function, and after that with its input. */
export function fakeRemote(...script) {
  const requests = []
  return {
    requests,
    operations: () => requests.map(({ operation }) => operation).join(' '),
    addressOf: () => 'local:stock',
    async send(_, request) {
      requests.push(request)
      const next = script.shift()
      if (next === undefined) return { status: 'done', result: request.input }
      return typeof next === 'function' ? next() : { status: next, reason: 'sold out' }
    },
  }
}

/** Edits the stored state of the saga with the id `1`. */
export async function rewriteState(node, change, dueInMs): Promise<void> {
  const records = await node.port('records')
  const { key, value, version } = await records.get(decisionSpace, 'saga/order/1')
  const document = JSON.parse(value)
  change(document.state)
  await records.put({
    space: decisionSpace,
    key,
    expected: version,
    value: JSON.stringify(document),
    dueInMs,
  })
}
