import { UnavailableError } from '../../../../src/core/errors/errors.ts'

export const dayMs = 86_400_000
export const centuryMs = 36_500 * dayMs

export const range = (length: number): number[] => Array.from({ length }, (_, at) => at)

export async function all<Item>(iterable: AsyncIterable<Item>): Promise<Item[]> {
  const items: Item[] = []
  for await (const item of iterable) items.push(item)
  return items
}

export const idsOf = async (listed: AsyncIterable<{ id: string }>): Promise<string[]> =>
  (await all(listed)).map(({ id }) => id)

/** A promise that the test resolves. */
export function latch(): { opened: Promise<void>; open(): void } {
  let open = (): void => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open }
}

export const aborted = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve())
  })

export const quickly = { backoff: { baseMs: 1, capMs: 1 } }

export const fail = (): never => {
  throw new Error('down')
}

/** Every type that the guides promise to keep, and text that engines are known to change. */
export const rich = {
  at: new Date(7),
  big: 2n ** 70n,
  map: new Map([[1, new Set(['a'])]]),
  bytes: new Uint8Array([0, 255]),
  none: undefined,
  text: 'ä 🙂 \0 \\ \' " ',
}

/** Calls `intercept(requests, options, send)` in place of each shared exchange. */
export async function onExchange(node, intercept) {
  const { batch } = await node.port('jobs')
  const { exchange } = batch
  batch.exchange = (requests, options) =>
    intercept(requests, options ?? {}, () => exchange(requests, options))
}

/** Records the calls of a method. `instead(send, ...values)` runs in its place. */
export function spy(port, method: string, instead = (send, ..._) => send()) {
  const real = port[method]
  const calls = []
  port[method] = (...values) => {
    calls.push(values)
    return instead(() => real.apply(port, values), ...values)
  }
  return calls
}

export const errorOf = (call) =>
  call.then(
    () => 'resolved',
    (error) => error,
  )

export const down = () => Promise.reject(new UnavailableError('down'))

export const nothing = () => {}
