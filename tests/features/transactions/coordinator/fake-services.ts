/** A node whose HTTP requests a function answers, and whose writes are recorded. */
import { ClosedError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { NodeFixture } from '../../../../src/testing/with-node.ts'

export interface Call {
  readonly query: Readonly<Record<string, string>>
  readonly host: string
  readonly body: string
  readonly headers: Readonly<Record<string, unknown>>
}

export interface FakeServices {
  readonly node: HoldfastNode
  /** The operation, branch id and body of each request. */
  readonly calls: string[]
  /** The values written to the log. */
  readonly writes: string[]
  /** Cuts the node off from its log, and stops it. */
  crash(): Promise<void>
}

export const never = (): Promise<never> => new Promise(() => {})

/** @param respond returns the status. The default is 200, with the request's body. */
export async function fakeServices(
  { node: { runtime }, another }: NodeFixture,
  respond: (call: Call) => unknown = () => 200,
): Promise<FakeServices> {
  const calls: string[] = []
  const writes: string[] = []
  async function request({ url, body, headers }: Call & { url: string }) {
    const { host, searchParams } = new URL(url)
    const query = Object.fromEntries(searchParams)
    calls.push(`${query.op} ${query.branch_id} ${body}`)
    const status = (await respond({ query, host, body, headers })) || 200
    return { status, headers: {}, body: new TextEncoder().encode(body) }
  }
  const node = another({
    runtime: { ...runtime, network: { ...runtime.network, request: request as never } },
  })
  const records = await node.port('records')
  const put = records.put.bind(records)
  let hasCrashed = false
  records.put = async (write) => {
    if (hasCrashed) throw new ClosedError('crashed')
    if (write.value && ['decision', 'commit-result'].includes(write.space)) writes.push(write.value)
    return put(write)
  }
  async function crash(): Promise<void> {
    hasCrashed = true
    await node.stop({ drainMs: 0 })
  }
  return { node, calls, writes, crash }
}
