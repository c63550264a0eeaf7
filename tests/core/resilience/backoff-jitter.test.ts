import { expect, it } from 'vitest'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { job } from '../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../src/features/jobs/workflow/workflow.ts'
import { queue } from '../../../src/features/messaging/queue/queue.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const users = {
  job(node, work, backoff) {
    const mail = job(node, 'mail')
    mail.consume(work, { attemptsMax: 4, backoff })
    return () => mail.begin(1)
  },
  queue(node, work, backoff) {
    const mail = queue(node, 'mail')
    mail.consume(work, { concurrency: 1, attemptsMax: 4, backoff })
    return () => mail.send(1)
  },
  step(node, work, backoff) {
    const mail = workflow(node, 'mail', {}, (_, flow) =>
      flow.step('send', work, { attemptsMax: 4, backoff }),
    )
    return () => mail.begin(1)
  },
}

for (const [name, define] of Object.entries(users)) {
  it(
    `a ${name} with jitter: 'none' is retried after exact delays`,
    withNode(
      async ({ node }) => {
        const times = []
        const fail = () => {
          times.push(node.runtime.clock.monotonicMs())
          throw new Error('down')
        }
        const begin = define(node, fail, { baseMs: 100_000, capMs: 300_000, jitter: 'none' })
        await node.start()
        await begin()
        await sleep(node.runtime.timers, 620_000)
        const delays = times.slice(1).map((ms, index) => Math.round((ms - times[index]) / 10_000))
        expect(delays).toEqual([10, 20, 30])
      },
      { observe: [] },
    ),
  )
}

it.each(['job', 'queue'])('a %s refuses an unknown jitter', (name) =>
  withNode(async ({ node }) => {
    const backoff = { baseMs: 100, capMs: 100, jitter: false }
    expect(() => users[name](node, () => {}, backoff)).toThrow(/jitter.* is false; expected "full"/)
  })(),
)
