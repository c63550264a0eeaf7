/**
 * `holdfast logs` as a real process on real files. `HOLDFAST_LOGS_MB=1000` gives the long run another size than 100 MB.
 */
import { execFile, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { logs } from '../../../src/api/observability.ts'
import { holdfast } from '../../../src/index.ts'
import { until } from '../../../src/testing/engines/until.ts'

const megabytes = Number(process.env.HOLDFAST_LOGS_MB ?? 100)
const patienceMs = Math.max(100, megabytes) * 6_000
const main = new URL('../../../dist/tools/cli/main.js', import.meta.url).pathname
const command = [main, 'logs', '--namespace', 'shop', '--file', 'logs.db']

function freshFolder(): string {
  const folder = fs.mkdtempSync(`${tmpdir()}/holdfast-logs-`)
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }), 120_000)
  return folder
}

async function run(cwd: string, ...args: string[]): Promise<string> {
  const env = { ...process.env, OTEL_EXPORTER_OTLP_HEADERS: 'Authorization=Bearer%20abc' }
  return (await promisify(execFile)(process.execPath, [...command, ...args], { cwd, env })).stdout
}

/** With so small a heap, an agent that keeps what it has read dies. */
function startAgent(cwd: string) {
  const args = ['--max-old-space-size=64', ...command, '*.log']
  const child = spawn(process.execPath, args, { cwd, stdio: ['ignore', 'ignore', 'inherit'] })
  const exited = once(child, 'exit')
  onTestFinished(() => void child.kill('SIGKILL'))
  return {
    hasEnded: () => (child.exitCode ?? child.signalCode) !== null,
    /** @returns its largest resident size in MB; 0 outside Linux. */
    async end(signal: 'SIGKILL' | 'SIGTERM'): Promise<number> {
      const status = await fs.promises.readFile(`/proc/${child.pid}/status`, 'utf8').catch(() => '')
      child.kill(signal)
      expect(await exited).toEqual(signal === 'SIGTERM' ? [0, null] : [null, signal])
      return Number(/VmHWM:\s*(\d+)/.exec(status)?.[1] ?? 0) >> 10
    },
  }
}

const startMs = Date.now() - 3_600_000
const traceOf = (number: number) =>
  createHash('md5')
    .update(`${number >> 2}`)
    .digest('hex')
const lineBytes = 250
/** As pino writes it. Four lines share a trace, and each has a number of its own. */
function lineOf(number: number): string {
  const level = number % 1_000 === 0 ? 50 : 30
  const line = `{"level":${level},"time":${startMs + (number >> 2)},"pid":4711,"hostname":"shop-1","trace_id":"${traceOf(number)}","req":{"method":"POST","url":"/orders"},"res":{"statusCode":201},"responseTime":${number % 97},"msg":"request n${number} completed`
  return `${line.padEnd(lineBytes - 3, '.')}"}`
}

function rotate(path: string, kind: string): void {
  for (const age of [4, 3, 2, 1]) {
    for (const end of ['', '.gz'].filter((one) => fs.existsSync(`${path}.${age}${one}`))) {
      fs.renameSync(`${path}.${age}${end}`, `${path}.${age + 1}${end}`)
    }
  }
  if (kind.includes('copytruncate')) {
    fs.copyFileSync(path, `${path}.1`)
    fs.truncateSync(path)
  } else fs.renameSync(path, `${path}.1`)
  if (!kind.includes('gzip')) return
  fs.writeFileSync(`${path}.1.gz`, gzipSync(fs.readFileSync(`${path}.1`), { level: 1 }))
  fs.rmSync(`${path}.1`)
}

it(
  `LG-1, LG-5: ${megabytes} MB through five rotations and ten kills arrive once, in order, in flat memory`,
  async () => {
    const folder = freshFolder()
    const path = `${folder}/app.log`
    await using node = holdfast({ namespace: 'shop', otherwise: sqlite(`${folder}/logs.db`) })
    const shop = logs(node, 'shop', { files: [], retainMs: 86_400_000 })
    await shop.count('')
    const rotations = ['rename', 'copytruncate', 'rename, gzip', 'copytruncate, gzip', 'rename']
    const peaks: number[] = []
    let written = 0
    // The last incarnation is ten times as long as the others: it must not need more memory for that.
    for (let incarnation = 0; incarnation <= 10; incarnation++) {
      const share = (megabytes * 1e6) / lineBytes / (incarnation < 10 ? 20 : 2)
      const agent = startAgent(folder)
      const stored = (count: number) =>
        until(
          `${count} lines are stored`,
          patienceMs,
          async () => agent.hasEnded() || (await shop.count('')) >= count,
        )
      for (const end = written + share; written < end;) {
        const lines = Array.from({ length: 200 }, () => `${lineOf(written++)}\n`)
        fs.appendFileSync(path, lines.join(''))
      }
      // Kills and rotations meet an agent that is behind; rotations alternate between a live one and a dead one.
      await stored(incarnation < 10 ? written - share * 0.7 : written)
      const kind = incarnation % 2 === 0 ? rotations.shift() : undefined
      if (kind && incarnation % 4 === 2) rotate(path, kind)
      await stored(written - share * 0.4)
      peaks.push(await agent.end(incarnation < 10 ? 'SIGKILL' : 'SIGTERM'))
      if (kind && incarnation % 4 === 0) rotate(path, kind)
    }
    await run(folder, '*.log', '--once')

    let number = written
    for await (const { raw } of shop.find('')) {
      const expected = lineOf(--number)
      if (raw !== expected) expect(raw).toBe(expected)
    }
    expect([number, await shop.count('')]).toEqual([0, written])
    expect(await shop.count('completed', { trace: traceOf(1_234) })).toBe(4)
    expect(await run(folder, '--find', 'n2000', '--level', 'error')).toMatch(
      /^\S+ error app request n2000 completed\.*\n$/,
    )
    process.stdout.write(
      `${written} lines; the largest resident size of each life, in MB: ${peaks.join(' ')}\n`,
    )
    expect(Math.max(...peaks)).toBeLessThan(400)
  },
  patienceMs,
)

it('LG-2: reads a linked file once, 300 files with 220 descriptors, and a line of 1 MB in pieces', async () => {
  const folder = freshFolder()
  fs.mkdirSync(`${folder}/pod`)
  for (let file = 0; file < 300; file++) fs.writeFileSync(`${folder}/pod/${file}.log`, 'started\n')
  fs.symlinkSync(`${folder}/pod/1.log`, `${folder}/pod/link.log`)
  const long = '€'.repeat(350_000)
  fs.writeFileSync(`${folder}/pod/long.log`, `${long}\n`)
  const limited = ['-c', 'ulimit -n 220 && exec "$@"', 'sh', process.execPath, ...command]
  const args = [...limited, '*/*.log', '--once']
  expect((await promisify(execFile)('sh', args, { cwd: folder })).stderr).not.toContain('.log')
  await using node = holdfast({ namespace: 'shop', otherwise: sqlite(`${folder}/logs.db`) })
  const shop = logs(node, 'shop', { files: [], retainMs: 86_400_000 })
  expect(await shop.count('started')).toBe(300)
  let joined = ''
  for await (const { raw } of shop.find('', { process: 'long' })) joined = raw + joined
  expect(joined === long).toBe(true)
}, 300_000)

it('LG-6: sends OTLP over HTTP, and after a broken connection again under the same id', async () => {
  const folder = freshFolder()
  fs.writeFileSync(`${folder}/app.log`, `${lineOf(0)}\n`)
  const requests: unknown[] = []
  const server = createServer(async (request, response) => {
    const count = requests.push([request.url, request.headers.authorization, await json(request)])
    if (count === 1) response.destroy()
    else response.end('{}')
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1/logs`
  await run(folder, '*.log', '--once', '--otlp', url)
  const record = { timeUnixNano: `${startMs}000000`, severityNumber: 17, traceId: traceOf(0) }
  const body = { resourceLogs: [{ scopeLogs: [{ logRecords: [record] }] }] }
  expect(requests).toMatchObject([['/v1/logs', 'Bearer abc', body], requests[0]])
}, 300_000)
