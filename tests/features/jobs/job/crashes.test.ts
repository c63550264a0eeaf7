import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { getTarget } from '../../../../src/features/jobs/core/targets.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'an unreadable journal entry does not turn failed attempts into free crashes',
  withNode(
    async ({ node }) => {
      const mail = job(node, 'mail')
      const { id } = await mail.begin(1)
      await getTarget('mail', mail).client.write({ id, entries: [{ value: 'damaged' }] })
      let attempts = 0
      const fail = () => Promise.reject(new Error(`attempt ${++attempts}`))
      mail.consume(fail, { attemptsMax: 3, crashesMax: 1, backoff: () => 100 })
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(attempts).toBe(3)
      await expect(mail.find(id)).rejects.toThrow()
    },
    { observe: [] },
  ),
)
