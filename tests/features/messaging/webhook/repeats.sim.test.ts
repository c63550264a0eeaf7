import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { webhook } from '../../../../src/features/messaging/webhook/webhook.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const options = { secrets: [`whsec_${'A'.repeat(32)}`], allow: ['127.0.0.1:8080'], delaysMs: [] }
const target = { to: 'http://127.0.0.1:8080/', id: 'a' }

it(
  'a repeated send may have its keys in another order',
  withNode(async ({ node }) => {
    const hook = webhook(node, 'paid', options)
    await hook.send({ total: 1, id: 2 }, target)
    await hook.send({ id: 2, total: 1 }, target)
    await expect(hook.send({ id: 1, total: 2 }, target)).rejects.toThrow('another payload')
  }),
)

it(
  'a redriven webhook is waiting before a process takes it',
  withNode(async ({ node, another }) => {
    const hook = webhook(node, 'paid', options)
    await node.start()
    await hook.send(1, target)
    await sleep(node.runtime.timers, 20_000)
    await node.stop()
    const operator = webhook(another(), 'paid', options)
    expect(await operator.redrive('all')).toBe(1)
    expect(await operator.find('a')).toMatchObject({ status: 'waiting' })
  }),
)
