/**
 * Queues and jobs behind one shape: `send()`, `sendMany(count)`, `consume(handler, options)` and `waiting()`.
 */
import { job } from 'holdfast/jobs'
import { queue } from 'holdfast/messaging'

const payload = 'x'.repeat(100)

const inThousands = (sendAll, item) => async (count) => {
  for (let left = count; left > 0; left -= 1_000)
    await sendAll(Array(Math.min(left, 1_000)).fill(item))
}

export const work = {
  messages(node) {
    const messages = queue(node, 'work', { lengthMax: 10_000_000 })
    return {
      send: () => messages.send(payload),
      sendMany: inThousands(messages.sendAll, { payload }),
      consume: messages.consume,
      waiting: async () => (await messages.stats()).waiting,
    }
  },
  jobs(node) {
    const jobs = job(node, 'work')
    return {
      send: () => jobs.begin(payload),
      sendMany: inThousands(jobs.beginAll, { input: payload }),
      consume: jobs.consume,
      waiting: async () => (await jobs.stats()).waiting,
    }
  },
}
