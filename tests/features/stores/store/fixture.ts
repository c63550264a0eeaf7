import { deepStrictEqual } from 'node:assert'
import type { Store } from '../../../../src/api/data.ts'

export const times = (count: number, call) =>
  Promise.all(Array.from({ length: count }, (_, index) => call(index)))

export async function listed(store: Store<unknown>, options = {}) {
  const entries = []
  for await (const entry of store.list(options)) entries.push(entry)
  return entries
}

const long = 'é'.repeat(438)
const oddKeys = [
  ...'| |a|A|a |a\0|a\x010;|%|_|*|{a}|"\\|NULL|__proto__|\ud83d|\ude00|😀|\ufffd|a\u{10ffff}z'.split(
    '|',
  ),
  ...['', 'x', 'xy', '😀', '😁', '\0', 'x'.repeat(15_946)].map((tail) => long + tail),
]

export async function checkOddKeys(store: Store<string>): Promise<void> {
  const keysOf = async (options) => (await listed(store, options)).map(({ key }) => key)
  await Promise.all(oddKeys.map((key) => store.set(key, key)))
  deepStrictEqual(await store.getAll([...oddKeys, 'none']), [...oddKeys, undefined])
  let all = await keysOf({})
  deepStrictEqual(all.toSorted(), oddKeys.toSorted())
  for (const [index, key] of all.entries()) {
    deepStrictEqual(
      await keysOf({ prefix: key }),
      all.filter((other) => other.startsWith(key)),
    )
    deepStrictEqual(await keysOf({ after: key, limit: 2 }), all.slice(index + 1, index + 3))
  }
  for (const prefix of [`${long}xy`, `${long}😀`, '\ud83d', '%', 'a', '']) {
    await store.clear({ prefix })
    all = all.filter((key) => !key.startsWith(prefix))
    deepStrictEqual(await keysOf({}), all)
  }
}
