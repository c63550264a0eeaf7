import { expect, it } from 'vitest'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const unstorable = {
  large: 'x'.repeat(16_383),
  instance: new WeakMap(),
  function: { onDone() {} },
  promise: Promise.resolve(),
  getter: {
    get loaded() {
      throw new Error('closed')
    },
  },
}
const largest = 'x'.repeat(16_382)

for (const [kind, value] of Object.entries(unstorable)) {
  it(
    `drops progress that cannot be stored with one warning for each attempt, and logs such a value: ${kind}`,
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      await using node = another({ observe: [observer] })
      const upload = job(node, 'upload')
      upload.consume(async (_, { attempt, progress, log }) => {
        await progress(largest)
        await Promise.all([progress(value), progress(value), log(value as string)])
        if (attempt === 1) throw new Error('try again')
      })
      await node.start()
      expect((await upload.run(0, { id: 'a' })).status).toBe('completed')
      expect(await upload.find('a')).toMatchObject({
        progress: largest,
        logs: [{ attempt: 1 }, { attempt: 2 }],
      })
      const warning = { id: 'a', error: expect.stringContaining('progress of job "upload"') }
      expect(events.filter(({ name }) => name === 'jobProgressDropped')).toMatchObject([
        warning,
        warning,
      ])
    }),
  )
}
