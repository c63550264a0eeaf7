/** `holdfast doctor` on folders that keep data, and on one that does not. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { migrations } from '../../../../src/drivers/sqlite/migrations.ts'
import type { Finding } from '../../../../src/tools/cli/doctor/finding.ts'

const project = fileURLToPath(new URL('../../../../', import.meta.url))
// Not in the folder for temporary files: where that is in memory, the doctor says so.
const folder = mkdtempSync(join(project, 'build', 'doctor-'))
afterAll(() => rmSync(folder, { recursive: true }))
const own = join(folder, '.holdfast')
mkdirSync(own)
const file = join(own, 'shop.db')
const format = `format ${migrations.length}`

interface Report {
  readonly ok: boolean
  readonly findings: readonly Finding[]
}

function doctor(...args: readonly string[]): readonly [number | null, string] {
  const program = join(project, 'dist/tools/cli/main.js')
  const parameters = [program, 'doctor', ...args]
  const { status, stdout, stderr } = spawnSync(process.execPath, parameters, { encoding: 'utf8' })
  return [status, stdout + stderr]
}

function findingOn(path: string, code: number, ...args: readonly string[]): Finding | undefined {
  const [status, text] = doctor(folder, '--json', ...args)
  expect(status, text).toBe(code)
  const { ok, findings }: Report = JSON.parse(text)
  expect(ok).toBe(code === 0)
  return findings.find(({ subject }) => subject === path)
}

/** A process that has the file open, and says so. */
async function keeper(): Promise<{ readonly pid: number; kill(): Promise<void> }> {
  const library = pathToFileURL(join(project, 'dist')).href
  const program = `
    import { nodeRuntime } from '${library}/api/runtime/nodejs.js'
    import { migrations } from '${library}/drivers/sqlite/migrations.js'
    await nodeRuntime().sql.open({ path: process.argv[1], migrations: migrations })
    console.log('open')
    setInterval(() => {}, 1_000)`
  const parameters = ['--input-type=module', '-e', program, file]
  const child = spawn(process.execPath, parameters, { stdio: ['ignore', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'data')
  return {
    pid: child.pid ?? 0,
    async kill() {
      child.kill('SIGKILL')
      await once(child, 'exit')
    },
  }
}

describe('holdfast doctor', () => {
  it('a folder without files: all is said, and exit 0', () => {
    const [code, text] = doctor(folder)
    expect(code, text).toBe(0)
    expect(text).toMatch(/^(good|doubtful) +Node \d/)
    for (const words of ['SQLite 3.', 'a sync takes', 'wall clock', 'local file system', ' free']) {
      expect(text).toContain(words)
    }
    expect(text).toContain('there are no database files yet')
  })

  it('says who has a file open, and its format, though that is only in the log', async () => {
    const { pid, kill } = await keeper()
    const open = findingOn(file, 0)
    expect(open?.text).toContain(format)
    if (process.platform === 'linux') expect(open?.text).toContain(`open in ${pid} (`)
    await kill()
    const log = readFileSync(`${file}-wal`)
    expect(log.length).toBeGreaterThan(0)
    expect(findingOn(file, 0)?.text).toContain(`${format}, no process has it open`)
    expect(readFileSync(`${file}-wal`).equals(log), 'the log is left as it was').toBe(true)
    expect(findingOn(file, 0, '--every-page')?.verdict).toBe('good')
  })

  it('a file that a process keeps to itself is no damage', () => {
    const keeping = loadSqlite().open(file)
    keeping.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT')
    expect(findingOn(file, 0, '--every-page')?.text).toMatch(/a process keeps it to itself/)
    keeping.close()
  })

  it('a file that was cut short is bad: exit 1', () => {
    const truncated = join(own, 'cut.db')
    copyFileSync(file, truncated)
    truncateSync(truncated, 5_000)
    expect(findingOn(truncated, 1)).toMatchObject({
      verdict: 'bad',
      text: expect.stringContaining('it was truncated'),
    })
    expect(findingOn(file, 1)?.verdict).toBe('good')
    expect(doctor(folder)[1]).toMatch(/^bad +".*cut\.db" is damaged/m)
    rmSync(truncated)
  })

  it('a folder that is not there: exit 2', () => {
    const [code, text] = doctor(join(folder, 'nowhere'))
    expect([code, text]).toEqual([2, expect.stringMatching(/^holdfast: FOLDER is ".*nowhere"/)])
  })
})
