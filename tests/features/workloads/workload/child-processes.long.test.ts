/** The contract of `ChildProcesses`, on real processes. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { monotonicMs } from '../../../../src/core/runtime/nodejs/clock.ts'
import { nodeChildProcesses } from '../../../../src/core/runtime/nodejs/processes/child-processes.ts'
import { isAlive, parentOf, until } from './processes.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-children-'))
const processes = nodeChildProcesses()
afterAll(() => processes.close().then(() => rmSync(folder, { recursive: true })))

const spawn = (command: string[], fence = false) =>
  processes.spawn({ command, fence, environment: { FOLDER: folder } })
const written = (name: string) =>
  existsSync(join(folder, name)) ? readFileSync(join(folder, name), 'utf8') : ''

describe.runIf(process.platform === 'linux')('child processes (the tests read /proc)', () => {
  it('a program that cannot start says why', async () => {
    expect(await spawn(['/no/such/program']).exited).toContain('ENOENT')
    expect(await spawn(['a\0b']).exited).toContain('null bytes')
  })

  it('HL-6: a child that exits leaves no orphan', async () => {
    expect(await spawn(['sh', '-c', 'sleep 600 & echo $! > $FOLDER/orphan; exit 3']).exited).toBe(
      'exit 3',
    )
    await until(() => !isAlive(Number(written('orphan'))))
  })

  it('AS-3: SIGTERM comes first, and SIGKILL at the earliest deadline', async () => {
    const child = spawn([
      'sh',
      '-c',
      'trap "echo term >> $FOLDER/log" TERM; echo up > $FOLDER/log; while :; do sleep 1 & wait; done',
    ])
    await until(() => written('log'))
    child.terminate(600_000)
    await until(() => written('log').includes('term'))
    child.terminate(100)
    expect(await child.exited).toBe('SIGKILL')
    expect(written('log')).toBe('up\nterm\n')
  })

  it.for([
    { how: 'a shell', command: ['sh', '-c', 'cd $FOLDER; node worker.cjs; true'] },
    { how: 'npm start', command: ['npm', '--prefix', folder, '--silent', 'start'] },
    {
      how: 'npm start with bash',
      command: ['npm', '--prefix', folder, '--silent', '--script-shell=bash', 'start'],
    },
  ])('AS-3: a program under $how gets one SIGTERM, and time to drain', async ({ command }) => {
    const worker = `const note = (word) => require('fs').appendFileSync('notes', word + ' ')
      const alive = setInterval(() => {}, 1000)
      process.once('SIGTERM', () => setTimeout(() => (note('drained'), clearInterval(alive)), 500))
      note('up')`
    writeFileSync(join(folder, 'worker.cjs'), worker)
    writeFileSync(join(folder, 'package.json'), '{ "scripts": { "start": "node worker.cjs" } }')
    writeFileSync(join(folder, 'notes'), '')
    const child = spawn(command)
    await until(() => written('notes'))
    child.terminate(600_000)
    await child.exited
    expect(written('notes')).toBe('up drained ')
  })

  it('AS-3: what outlives the leader of a group is killed at the deadline', async () => {
    const child = spawn([
      'sh',
      '-c',
      'sh -c \'trap "" TERM; echo $$ > $FOLDER/deaf; exec sleep 600\'; true',
    ])
    await until(() => written('deaf'))
    child.terminate(300)
    await child.exited
    await until(() => !isAlive(Number(written('deaf'))))
  })

  it('measures memory and processor time', async () => {
    const child = spawn([
      process.execPath,
      '-e',
      'kept = Buffer.alloc(1e8, 1); setInterval(() => kept.fill(2), 50)',
    ])
    await until(() => Number(child.usage()?.memoryMb) > 100 && Number(child.usage()?.cpuMs) > 20)
    expect(child.usage()?.memoryMb).toBeLessThan(500)
    child.terminate(0)
  })

  it('HL-3: a fenced child neither starts nor lives after the deadline', async () => {
    expect(await spawn(['sleep', '600'], true).exited).toBe('fenced')
    processes.fenceAt(monotonicMs() + 600_000)
    const [fenced, free] = [spawn(['sleep', '600'], true), spawn(['sleep', '600'])]
    await until(free.pid)
    processes.fenceAt(monotonicMs() + 50)
    expect(await fenced.exited).toBe('SIGKILL')
    expect(isAlive(free.pid())).toBe(true)
  })

  it('children die with the watchdog, and the next gets a new one', async () => {
    const child = spawn(['sleep', '600'])
    await until(child.pid)
    const pid = child.pid()
    process.kill(parentOf(pid), 'SIGKILL')
    expect(await child.exited).toBe('the watchdog ended (SIGKILL)')
    await until(() => !isAlive(pid))
    expect(await spawn(['true']).exited).toBe('exit 0')
  })
})
