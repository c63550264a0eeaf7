/** Where other programs read the bytes, a Date is ISO text, and what JSON would drop is refused before anything happens. */
import { expect, it } from 'vitest'
import { webhook } from '../../src/api/messaging.ts'
import { remoteBranch, saga, tcc } from '../../src/api/transactions.ts'
import { withNode } from '../../src/testing/with-node.ts'

const at = new Date(0)
const lines = new Map([['soap', 2]])
const refusal = { code: 'invalid-argument', message: expect.stringContaining('a Map at lines') }

function service() {
  const bodies: string[] = []
  async function fetch(_, { body }) {
    bodies.push(await new Response(body).text())
    return new Response('{}')
  }
  return { bodies, remote: remoteBranch('http://127.0.0.1/', { fetch }) }
}

it.each([saga, tcc])('a remote step of %o', (define) =>
  withNode(async ({ node }) => {
    const { bodies, remote } = service()
    const direct = define(node, 'direct', { version: 1 }).step('a', { remote })
    await expect(direct.run({ lines })).rejects.toMatchObject(refusal)
    const input = () => ({ lines })
    const derived = define(node, 'derived', { version: 1 }).step('a', { remote, input })
    expect(await derived.run(1)).toEqual({ status: 'rolled-back', reason: refusal.message })
    expect(bodies).toEqual([])
    await direct.run({ at })
    expect(bodies[0]).toBe(JSON.stringify({ at }))
  })(),
)

it(
  'a webhook',
  withNode(async ({ node }) => {
    const hook = webhook(node, 'paid', { secrets: [`whsec_${'A'.repeat(32)}`] })
    const sending = hook.send({ lines }, { to: 'https://shop.test/', id: 'a' })
    await expect(sending).rejects.toMatchObject(refusal)
  }),
)
