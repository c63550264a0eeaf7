/**
 * The lock of a folder, between real processes.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { afterAll, expect, it } from 'vitest'
import { openLog } from '../../../../src/api/protocol-hosts/wal.ts'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import { raftStorage } from '../../../../src/core/protocols/hosts/raft/storage/storage.ts'
import { lockFolder } from '../../../../src/core/runtime/disk.ts'

const program = fileURLToPath(new URL('folder-lock.live-child.mjs', import.meta.url))
const root = mkdtempSync(join(tmpdir(), 'holdfast-folder-lock-'))
const runtime = nodeRuntime()
const { disk } = runtime
const children: ChildProcess[] = []
const inUse = (folder: string) => ({
  code: 'configuration',
  message: expect.stringContaining(`${folder} is already in use`),
})

afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await runtime.close()
  rmSync(root, { recursive: true, force: true })
})

async function startOwner(folder: string, without = '') {
  const child = spawn(process.execPath, [program, folder, without], { stdio: 'pipe' })
  children.push(child)
  for await (const line of createInterface({ input: child.stdout })) return { child, line }
  throw new Error('the process printed nothing')
}

it.concurrent('a paused owner keeps its folder under any path, and a killed one frees it', async () => {
  const folder = join(root, 'x'.repeat(200), 'y'.repeat(200))
  const { child, line } = await startOwner(folder)
  expect(line).toBe('locked')
  child.kill('SIGSTOP')
  const link = join(root, 'link')
  symlinkSync(folder, link)
  await expect(lockFolder(disk, link)).rejects.toMatchObject(inUse(link))
  child.kill('SIGKILL')
  await (await lockFolder(disk, link)).release()
})

it.concurrent('a refused owner in the same process does not free the lock', async () => {
  const folder = join(root, 'same')
  const lock = await lockFolder(disk, folder)
  await expect(lockFolder(disk, folder)).rejects.toMatchObject(inUse(folder))
  expect((await startOwner(folder)).line).toBe('configuration')
  await Promise.all([lock.release(), lock.release()])
  expect((await startOwner(folder)).line).toBe('locked')
})

it.concurrent.runIf(process.platform === 'linux')(
  'an owner without flock keeps out processes with and without it',
  async () => {
    const folder = join(root, 'sqlite')
    const { child, line } = await startOwner(folder, 'flock')
    expect(line).toBe('locked')
    const [second] = await Promise.all([
      startOwner(folder, 'flock'),
      expect(lockFolder(disk, folder)).rejects.toMatchObject(inUse(folder)),
    ])
    expect(second.line).toBe('configuration')
    child.kill('SIGKILL')
    await (await lockFolder(disk, folder)).release()
    expect((await startOwner(folder, 'flock')).line).toBe('locked')
  },
)

it.concurrent.runIf(process.platform === 'linux')('a process that cannot lock warns', async () => {
  const { line } = await startOwner(join(root, 'none'), 'flock,sqlite')
  expect(line).toBe('HOLDFAST_FOLDER_NOT_LOCKED')
})

it.concurrent('a Raft member is refused before it writes a file', async () => {
  const folder = join(root, 'raft')
  const bootstrap = { voters: ['a'], outgoing: [], learners: [], addresses: {}, retired: [] }
  const open = () => raftStorage(runtime, { folder, id: 'a', bootstrap })
  const lock = await lockFolder(disk, folder)
  await expect(open()).rejects.toMatchObject(inUse(folder))
  expect(readdirSync(folder)).toEqual(['lock'])
  await lock.release()
  await (await open()).close()
  await (await open()).close()
})

it.concurrent('a write-ahead log has its folder until it is closed, or fails to open', async () => {
  const folder = join(root, 'log')
  const options = { folder, logId: '0'.repeat(32), opening: () => new Uint8Array(), replay() {} }
  const open = (mustExist: boolean) => openLog(disk, { ...options, mustExist })
  await expect(open(true)).rejects.toMatchObject({ name: 'CorruptDataError' })
  const log = await open(false)
  await expect(open(true)).rejects.toMatchObject(inUse(folder))
  await log.close()
  await (await open(true)).close()
})
