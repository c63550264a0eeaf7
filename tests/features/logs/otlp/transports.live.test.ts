/** Both protocols over real HTTP, protobuf through OpenTelemetry's exporter. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { logger } from '../../../../src/api/observability.ts'
import {
  integer,
  nested,
  parseFields,
  text,
} from '../../../../src/core/runtime/framing/protobuf.ts'
import { logs } from '../../../../src/features/logs/logs.ts'
import { type OtlpTarget, otlpProtocols } from '../../../../src/features/logs/otlp/target.ts'
import { holdfast } from '../../../../src/index.ts'

const trace = '4bf92f3577b34da6a3ce929d0e0e4736'
const lines = ['grüße 🙂', `2027-01-15T08:00:00.250Z ERROR traceparent=00-${trace}-01`, 'poison']

async function exporting(
  protocol: OtlpTarget['protocol'],
  reply: (response: ServerResponse, body: Buffer, count: number) => unknown,
) {
  const requests: { body: Buffer; headers: Record<string, unknown> }[] = []
  const server = createServer(async (request, response) => {
    const body = await buffer(request)
    response.setHeader('content-type', `${request.headers['content-type']}`)
    reply(response, body, requests.push({ body, headers: request.headers }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-otlp-'))
  writeFileSync(join(folder, 'order.log'), `${lines.join('\n')}\n`)
  const warnings: string[] = []
  const keep = (...parts: unknown[]) => void warnings.push(JSON.stringify(parts))
  const observe = [logger({ debug() {}, info() {}, warn: keep, error: keep })]
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'a.db')), observe })
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1/logs`
  const otlp = { url, protocol, headers: { 'X-Tenant': 'a' } }
  const app = logs(node, 'app', { files: [`${folder}/*.log`], retainMs: 60_000, otlp })
  onTestFinished(async () => {
    await app.stop({ drainMs: 0 })
    await node.stop()
    server.close().closeAllConnections()
    rmSync(folder, { recursive: true })
  })
  await node.start()
  return { app, requests, warnings }
}

describe.each(otlpProtocols)('OTLP as %s', (protocol) => {
  const isJson = protocol === 'http/json'

  it('LG-7: reports a partial success, also when the connection ends the body', async () => {
    const partialSuccess = { rejectedLogRecords: '2', errorMessage: 'too old' }
    const { app, requests, warnings } = await exporting(protocol, (response) => {
      response.removeHeader('transfer-encoding')
      response.setHeader('connection', 'close').flushHeaders()
      response.end(
        isJson ? JSON.stringify({ partialSuccess }) : nested(1, integer(1, 2), text(2, 'too old')),
      )
    })
    await app.flush()
    expect(requests).toMatchObject([{ headers: { 'x-tenant': 'a' } }])
    expect(warnings).toContainEqual(expect.stringMatching(/rejected 2 of the 3 lines.*too old/))
  })

  it('LG-6: drops only the refused line, with the reason', async () => {
    const status = isJson ? '{"code":3,"message":"no poison"}' : text(2, 'no poison')
    const { app, requests, warnings } = await exporting(protocol, (response, body) =>
      body.includes('poison') ? response.writeHead(400).end(status) : response.end(),
    )
    await app.flush()
    const accepted = Buffer.concat(
      requests.map(({ body }) => body).filter((body) => !body.includes('poison')),
    )
    expect(lines.filter((line) => accepted.includes(line))).toEqual(lines.slice(0, 2))
    expect(warnings).toContainEqual(expect.stringMatching(/refused the line.*no poison/))
  })

  it('LG-3, LG-6: repeats a batch whose answer was cut off, and obeys a long Retry-After', async () => {
    const { app, requests, warnings } = await exporting(protocol, (response, _, count) =>
      count === 1
        ? response.writeHead(200, { 'content-length': 50 }).write('{', () => response.destroy())
        : response.writeHead(503, { 'retry-after': '600' }).end(),
    )
    await expect.poll(() => requests.length, { timeout: 30_000 }).toBe(2)
    await expect(app.flush({ timeoutMs: 700 })).rejects.toMatchObject({ code: 'unavailable' })
    expect(requests).toHaveLength(2)
    expect(warnings).toContainEqual(expect.stringContaining('no answer from'))
  })
})

it('protobuf carries text, time, severity and trace, compressed as the environment says', async () => {
  vi.stubEnv('OTEL_EXPORTER_OTLP_COMPRESSION', 'gzip')
  onTestFinished(() => void vi.unstubAllEnvs())
  const { app, requests } = await exporting('http/protobuf', (response) => response.end())
  await app.flush()
  const [resourceLogs] = parseFields(gunzipSync(requests[0]?.body ?? '')).messages(1)
  const resource = resourceLogs?.messages(1)[0]?.messages(1)
  expect(resource?.map((pair) => [pair.text(1), pair.messages(2)[0]?.text(1)])).toContainEqual([
    'service.name',
    'order',
  ])
  const records = resourceLogs?.messages(2)[0]?.messages(2) ?? []
  expect(records.map((record) => record.messages(5)[0]?.text(1))).toEqual(lines)
  const field = (number: number) => Buffer.from(records[1]?.bytes(number) ?? [])
  expect([field(1).readBigUInt64LE(), records[1]?.count(2), field(9).toString('hex')]).toEqual([
    1_800_000_000_250_000_000n,
    17,
    trace,
  ])
})
