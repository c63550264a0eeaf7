import { inspect, isDeepStrictEqual } from 'node:util'
import { dashboard } from 'holdfast/console'
import { rich } from '../0.3/shared.mjs'
import { until } from '../waiting.mjs'

/** Their records have no due times. */
export const withoutDue = ['etcd', 'zookeeper']

/** A value with each sort of annotation that the default encoding stores beside the JSON. */
export const typed = () => ({
  ...rich(),
  buffer: Buffer.from('soap'),
  link: new URL('https://shop.invalid/soap?size=2'),
  query: new URLSearchParams('size=2'),
  pattern: /so+ap/i,
  numbers: [Number.NaN, Number.NEGATIVE_INFINITY, -0, undefined],
  floats: Float64Array.of(0.5, Number.POSITIVE_INFINITY),
  raw: Uint8Array.of(1, 2).buffer,
  view: new DataView(Uint8Array.of(3, 4).buffer),
  'a.b': [new Map([[new Date(0), new Set([1n])]])],
  // The encoding omits a member that is undefined.
  note: null,
})

/** @returns `true`, or the value that came instead. */
export const isTyped = (value) =>
  isDeepStrictEqual(value, typed()) || inspect(value, { depth: null })

/** Consumes until `count` messages have come. */
export async function receive(source, count) {
  const payloads = []
  source.consume((payload) => void payloads.push(payload), { concurrency: 1 })
  await until(() => payloads.length >= count)
  return payloads
}

/** One call in a transaction of the user's database. */
export const within = (own, call) =>
  own.transact(function* (tx) {
    return yield call(tx)
  })

/** @returns `'accepted'`, or the code of the error. */
export const codeOf = (call) =>
  call.then(
    () => 'accepted',
    ({ code }) => code,
  )

/** Calls the console's routes within this process. */
export function consoleOf(node) {
  const handler = dashboard(node, { allow: () => ({ access: 'act', user: 'ops' }) })
  async function call(query, init) {
    const request = new Request(`http://console.invalid/?${new URLSearchParams(query)}`, init)
    const { output, error } = await (await handler(request)).json()
    if (error) throw new Error(`${query.api} failed: ${error.message}`)
    return output
  }
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  return {
    get: (route, query) => call({ api: `work/${route}`, ...query }),
    act: (action) => call({ api: 'work/act' }, { ...post, body: JSON.stringify(action) }),
  }
}
