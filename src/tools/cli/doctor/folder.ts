/**
 * Checks the data folder for a durable file system, free space and a working fsync.
 */

import { accessSync, constants, statfsSync } from 'node:fs'
import { open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { fileMode } from '../../../core/runtime/disk.ts'
import { refuseNetworkFileSystem } from '../../../core/runtime/nodejs/sqlite/file-systems.ts'
import { type Finding, formatSize } from './finding.ts'

/** The magic numbers of tmpfs and ramfs, from linux/magic.h. */
const memoryFileSystems: readonly number[] = [0x0102_1994, 0x8584_58f6]

export function checkFileSystem(folder: string): Finding {
  const subject = 'file system'
  try {
    refuseNetworkFileSystem(folder)
  } catch (error) {
    const text = errorMessage(error)
    return { verdict: 'bad', subject, text }
  }
  if (process.platform === 'linux' && memoryFileSystems.includes(statfsSync(folder).type >>> 0)) {
    const text = `"${folder}" is in memory, and gone when the machine restarts`
    return { verdict: 'bad', subject, text, remedy: 'use a folder on a disk' }
  }
  return { verdict: 'good', subject, text: `"${folder}" is on a local file system` }
}

/** SQLite creates its log beside the file. */
export function checkAccess(file: string): Finding {
  const subject = 'access'
  try {
    for (const path of [file, dirname(file)]) accessSync(path, constants.R_OK | constants.W_OK)
    return { verdict: 'good', subject, text: 'this user may write the file and its folder' }
  } catch (error) {
    const remedy = 'let the user of the service read and write the file and its folder'
    return { verdict: 'bad', subject, text: errorMessage(error), remedy }
  }
}

const spaceMinBytes = 1e9

export function checkSpace(folder: string): Finding {
  const { bavail, bsize } = statfsSync(folder)
  const subject = 'space'
  const text = `${formatSize(bavail * bsize)} free`
  if (bavail * bsize >= spaceMinBytes) return { verdict: 'good', subject, text }
  return {
    verdict: 'doubtful',
    subject,
    text,
    remedy: 'make space: a full disk refuses all writes',
  }
}

const measureMs = 300
const syncsMax = 500
/** A system call alone takes about as long; the fastest disks with a protected cache take twice that. */
const plausibleMinMs = 0.01

/** Writes and syncs a small file for a while, and removes it. */
export async function checkSync(folder: string): Promise<Finding> {
  const subject = 'sync'
  const path = join(folder, `doctor-${process.pid}.tmp`)
  const page = new Uint8Array(4_096)
  const durationsMs: number[] = []
  try {
    const file = await open(path, 'wx', fileMode)
    try {
      const untilMs = performance.now() + measureMs
      while (performance.now() < untilMs && durationsMs.length < syncsMax) {
        await file.write(page, 0, page.length, durationsMs.length * page.length)
        const startedMs = performance.now()
        await file.sync()
        durationsMs.push(performance.now() - startedMs)
      }
    } finally {
      await file.close()
      await rm(path)
    }
  } catch (error) {
    const text = `"${folder}" cannot be written: ${errorMessage(error)}`
    return { verdict: 'bad', subject, text }
  }
  return assessSyncTimes(durationsMs)
}

export function assessSyncTimes(durationsMs: readonly number[]): Finding {
  const subject = 'sync'
  const sorted = [...durationsMs].sort((a, b) => a - b)
  const median = sorted[Math.floor(sorted.length / 2)] ?? 0
  const text = `a sync takes ${median.toFixed(2)} ms (median of ${sorted.length})`
  if (median >= plausibleMinMs) return { verdict: 'good', subject, text }
  const remedy = 'no disk is so fast: a loss of power may take what was confirmed'
  return { verdict: 'doubtful', subject, text, remedy }
}
