/** An order with steps, a sleep, a signal and two children. Every tenth is refused at the end, and compensates. */
import { setTimeout } from 'node:timers/promises'
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'

export const isRefused = (number) => number % 10 === 9

/** @param note gets `ran` when a step starts, `got` when the function has its result, and `undone`. */
export function defineOrders(node, concurrency, note) {
  const options = { concurrency, ttlMs: 2_000 }
  async function step(flow, number, name) {
    const work = async () => {
      note(`ran ${number}/${name}`)
      await setTimeout(number % 30)
      return number
    }
    const result = await flow.step(name, work, {
      compensate: () => note(`undone ${number}/${name}`),
    })
    note(`got ${number}/${name}`)
    return result
  }
  const label = job(node, 'label')
  if (concurrency > 0) label.consume((number) => number, { ...options, attemptsMax: 100 })
  const parcel = workflow(node, 'parcel', options, (number, flow) => step(flow, number, 'pack'))
  return workflow(node, 'order', options, async (number, flow) => {
    const results = [await step(flow, number, 'reserve')]
    await flow.sleep('nap', 300)
    results.push(await flow.waitForSignal('go'))
    results.push(
      ...(await Promise.all([
        flow.run('parcel', parcel, number),
        flow.run('label', label, number),
      ])),
    )
    results.push(await step(flow, number, 'charge'))
    return isRefused(number) ? refuse('sold out') : results
  })
}

/** Runs that take turns with one key. @param note gets `entered` and `left`, the latter also from the compensation. */
export function defineTurns(node, concurrency, note) {
  return workflow(node, 'turn', { concurrency, ttlMs: 2_000 }, (number, flow) =>
    flow.exclusive('till', async () => {
      const leave = () => note(`left ${number}`)
      await flow.step('enter', () => note(`entered ${number}`), { compensate: leave })
      await flow.sleep('stay', 10)
      return isRefused(number) ? refuse('sold out') : flow.step('leave', leave)
    }),
  )
}
