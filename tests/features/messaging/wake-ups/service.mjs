/** What the tests of wake-ups and their senders both define. */
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { job, workflow } from 'holdfast/jobs'
import { queue, topic } from 'holdfast/messaging'

async function driverOf(url) {
  if (url.startsWith('postgres')) return postgres(url)
  if (url.startsWith('redis')) return (await import('holdfast/drivers/redis')).redis(url)
  return (await import('holdfast/drivers/sqlite')).sqlite(url)
}

export async function openNode({ namespace, url, databaseUrl }) {
  const database = databaseUrl && { database: postgres(databaseUrl) }
  return holdfast({ namespace, otherwise: await driverOf(url), ...database, observe: [] })
}

/** Each defines one feature. With `handle`, this process is also its worker. */
export const features = {
  job(node, handle) {
    const mail = job(node, 'mail')
    if (handle) mail.consume(handle)
    return { send: (text) => mail.begin(text), sendIn: (tx, text) => mail.beginIn(tx, text) }
  },
  signal(node, handle = () => {}) {
    const order = workflow(node, 'order', {}, async (_, flow) => {
      for (;;) {
        const text = await flow.waitForSignal('note')
        await flow.step('handle', () => handle(text))
      }
    })
    return {
      prepare: () => order.begin(null, { id: 'o' }),
      send: (text) => order.signal('o', 'note', text),
    }
  },
  queue(node, handle) {
    const orders = queue(node, 'orders')
    if (handle) orders.consume(handle, { concurrency: 4 })
    return { send: (text) => orders.send(text) }
  },
  topic(node, handle) {
    const events = topic(node, 'events')
    if (handle) events.group('all').consume(handle, { concurrency: 4 })
    return { send: (text) => events.send(text) }
  },
}
