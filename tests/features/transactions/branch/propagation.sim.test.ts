/** What reaches a callee in the headers of an HTTP request. */
import { expect, it } from 'vitest'
import { span, traceRecorder } from '../../../../src/api/observability.ts'
import { branch, remoteBranch } from '../../../../src/api/transactions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { traceId, traceparent, tracestate } from '../../../core/observability/tracing/fixture.ts'
import { type Call, fakeServices } from '../coordinator/fake-services.ts'
import { caller, shelf } from './fixture.ts'

it(
  'the callee continues the trace, and stops at the deadline of the caller',
  withNode(async (fixture) => {
    const another: typeof fixture.another = (options) =>
      fixture.another({ ...options, observe: [traceRecorder()] })
    const requests: Call[] = []
    const { node } = await fakeServices({ ...fixture, another }, (call) => void requests.push(call))
    const send = caller(node, remoteBranch('http://127.0.0.1/'), 'saga', { timeoutMs: 1_234 })
    await node.observer.span('request', { parent: traceparent, tracestate }, () =>
      send('action', 'a', 1),
    )
    await node.stop()

    const callee = another()
    const seen: unknown[] = []
    const { database } = shelf(callee)
    // A transaction that waits for a lock until it is aborted.
    database.transaction = (_, options) =>
      span(callee, 'transaction', async (own) => {
        await new Promise((resolve) => options?.signal?.addEventListener('abort', resolve))
        seen.push(own.traceparent, own.tracestate, options?.signal?.reason.message)
        throw options?.signal?.reason
      })
    // Delivered outside the caller's span, so that only the headers connect the two.
    const { query, headers } = requests[0] as Call
    await branch(callee, 'take', { database, run() {} }).handle(
      {
        method: 'POST',
        url: `/?${new URLSearchParams(query)}`,
        headers: headers as never,
        body: 1,
      },
      { headersSent: false, writeHead() {}, end() {} },
    )
    await callee.stop()
    expect(seen).toEqual([
      expect.stringContaining(traceId),
      tracestate,
      expect.stringContaining('1234 ms'),
    ])
  }),
)

it(
  'the credentials of a URL reach a fetch as a header',
  withNode(async ({ node }) => {
    const requests: Request[] = []
    const remote = remoteBranch('http://ann:p%C3%A4ss@127.0.0.1/reserve', {
      async fetch(url, init) {
        requests.push(new Request(url, init))
        return { status: 200, headers: [], body: null } as never
      },
    })
    await caller(node, remote)('try', 'a')
    expect(requests[0]?.headers.get('authorization')).toBe(
      `Basic ${Buffer.from('ann:päss').toString('base64')}`,
    )
  }),
)
