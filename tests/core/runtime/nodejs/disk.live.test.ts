import { constants, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { platform } from 'node:process'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { nodeDisk } from '../../../../src/core/runtime/nodejs/disk.ts'

/** Whether each descriptor that this process has for the file was opened with `O_DSYNC`. */
function syncFlags(path: string): boolean[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      if (readlinkSync(`/proc/self/fd/${fd}`) !== path) return []
    } catch {
      return []
    }
    const [, flags = ''] =
      /flags:\s*(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8')) ?? []
    return [(Number.parseInt(flags, 8) & constants.O_DSYNC) !== 0]
  })
}

describe.runIf(platform === 'linux')('a file on Linux', () => {
  it('writes and syncs in one call, but only if all earlier changes are durable', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-disk-'))
    const path = join(folder, 'file')
    const handle = await open(path, 'w')
    const datasync = vi.spyOn(Object.getPrototypeOf(handle), 'datasync')
    await handle.close()
    onTestFinished(() => {
      datasync.mockRestore()
      rmSync(folder, { recursive: true })
    })
    const file = await nodeDisk().open(path, 'update')
    async function separateSyncs(position: number): Promise<number> {
      datasync.mockClear()
      await file.writeAt(position, Uint8Array.of(position), { syncsNext: true })
      await file.sync()
      return datasync.mock.calls.length
    }
    expect(await separateSyncs(0), 'after opening').toBe(1)
    expect(await separateSyncs(1), 'after a sync').toBe(0)
    expect(await separateSyncs(2), 'after a synced write').toBe(0)
    expect(syncFlags(path).sort()).toEqual([false, true])
    await file.writeAt(3, Uint8Array.of(3))
    expect(await separateSyncs(4), 'after an unsynced write').toBe(1)
    await file.truncate(4)
    expect(await separateSyncs(4), 'after a truncation').toBe(1)
    expect([...(await file.readAt(0, 9))]).toEqual([0, 1, 2, 3, 4])
    await file.close()
    expect(syncFlags(path)).toEqual([])
  })

  it('names a full disk', async () => {
    const file = await nodeDisk().open('/dev/full', 'update')
    onTestFinished(() => file.close())
    await expect(file.writeAt(0, Uint8Array.of(1))).rejects.toThrow('ENOSPC (the disk is full)')
  })
})
