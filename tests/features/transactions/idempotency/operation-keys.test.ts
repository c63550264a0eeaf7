/** The cost and the limits of the conversion. `tests/golden` has the keys that releases really wrote. */
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { inVirtualTime } from 'holdfast/testing'
import { idempotency } from 'holdfast/transactions'
import { describe, expect, it } from 'vitest'
import { OutcomeUnknownError } from '../../../../src/core/errors/errors.ts'

const options = { ttlMs: 1_000 }
const runsAgain = async () => 'the work ran again'

function storeOld(records, key: string, operation: string, response: unknown) {
  const request = JSON.stringify([operation, 'fingerprint'])
  const answer = { kind: 'response', response }
  const value = JSON.stringify({ v: 1, request, attempts: 1, answer })
  return records.put({ space: 'idempotency', key, value, expected: 'absent' })
}

/** `newNode` returns a node on one file, its records, and the calls that were made on them. */
function withNodes(body) {
  return () =>
    inVirtualTime(async (_, runtime) => {
      const nodes = []
      async function newNode(more = {}) {
        const node = holdfast({ namespace: 'shop', otherwise: sqlite('/a.db'), runtime, ...more })
        nodes.push(node)
        const records = await node.port('records')
        const calls = []
        for (const method of ['get', 'list']) {
          const real = records[method]
          records[method] = (...values) => {
            calls.push(method)
            return real(...values)
          }
        }
        return { node, records, calls }
      }
      await body(newNode).finally(() => Promise.all(nodes.map((node) => node.stop())))
    })
}

describe('keys of node.idempotency()', () => {
  it(
    'are found behind other names and over several pages, without reading the other keys',
    withNodes(async (newNode) => {
      const first = await newNode()
      const mails = idempotency(first.node, 'a/b', options)
      for (let id = 0; id < 500; id++) await mails.run(`${id}`, id, async () => id)
      for (let id = 0; id < 250; id++) await storeOld(first.records, `0:/${id}`, 'charge', id)
      await storeOld(first.records, '4:ac/e/7', 'charge', 'of a tenant')

      const { node, calls } = await newNode()
      const charges = idempotency(node, 'charge', options)
      const ofTenants = idempotency(node, 'charge/tenants', options)
      await node.start()
      expect(calls.length).toBeLessThan(15)
      calls.length = 0
      expect(await charges.run('new', 'fingerprint', async () => 1)).toMatchObject({ response: 1 })
      expect(calls).toEqual([])
      for (let id = 0; id < 250; id++) {
        expect(await charges.run(`${id}`, 'fingerprint', runsAgain)).toMatchObject({ response: id })
      }
      expect(await ofTenants.run('4:ac/e/7', 'fingerprint', runsAgain)).toMatchObject({
        response: 'of a tenant',
      })

      const later = await newNode()
      idempotency(later.node, 'other', options)
      await later.node.start()
      expect(later.calls).toEqual(['list', 'get'])
    }),
  )

  it(
    'stop a node that was never started before its work runs',
    withNodes(async (newNode) => {
      const { node, records } = await newNode()
      await storeOld(records, '0:/7', 'POST /payments', 'paid')
      const payments = idempotency(node, 'payments', options)
      await expect(payments.run('7', 'fingerprint', runsAgain)).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining('"POST /payments"'),
      })
    }),
  )

  it(
    'are converted by the first call after an outage at the start',
    withNodes(async (newNode) => {
      const { node, records } = await newNode()
      await storeOld(records, '0:/7', 'charge', 'paid')
      const { put } = records
      records.put = () => Promise.reject(new OutcomeUnknownError('no response'))
      const charges = idempotency(node, 'charge', options)
      await node.start()
      await expect(charges.run('7', 'fingerprint', runsAgain)).rejects.toMatchObject({
        outcome: 'not-applied',
      })
      records.put = put
      expect(await charges.run('7', 'fingerprint', runsAgain)).toMatchObject({ response: 'paid' })
    }),
  )

  it(
    'replace the open copy of a refused start, once the old release has answered them',
    withNodes(async (newNode) => {
      const refused = await newNode()
      const { records } = refused
      const value = JSON.stringify({ v: 1, request: '["charge","fingerprint"]', attempts: 1 })
      const open = { space: 'idempotency', key: '0:/7' }
      const version = await records.put({ ...open, value, expected: 'absent' })
      await storeOld(records, '0:/8', 'refund', 'refunded')
      await expect(
        idempotency(refused.node, 'charge', options).run('1', 1, runsAgain),
      ).rejects.toMatchObject({ code: 'configuration' })
      await records.put({ ...open, expected: version, expiresInMs: 0 })
      await storeOld(records, '0:/7', 'charge', 'paid')

      const { node } = await newNode()
      const charges = idempotency(node, 'charge', options)
      idempotency(node, 'refund', options)
      expect(await charges.run('7', 'fingerprint', runsAgain)).toMatchObject({ response: 'paid' })
    }),
  )

  it(
    'are left to a process that can decrypt them',
    withNodes(async (newNode) => {
      const own = await newNode({ secrets: ['8c1f0b7e5d2a49c6b3e7f1a09d4c6e25'] })
      await storeOld(own.records, '0:/7', 'charge', 'paid')
      const other = await newNode({ secrets: ['5e9a3d71c04b86f2a7d1e3b95c60f84a'] })
      idempotency(other.node, 'mail', options)
      await other.node.start()

      const charges = idempotency(own.node, 'charge', options)
      expect(await charges.run('7', 'fingerprint', runsAgain)).toMatchObject({ response: 'paid' })
    }),
  )
})
