/**
 * Findings about the machine: Node, SQLite, clocks, open files.
 */

import { execFileSync } from 'node:child_process'
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  loadSqlite,
  refuseWalResetBug,
} from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Finding } from './finding.ts'

export function checkNode(version: string): Finding {
  const subject = 'node'
  const text = `Node ${version}`
  if (Number.parseInt(version, 10) >= 26) return { verdict: 'good', subject, text }
  return { verdict: 'bad', subject, text, remedy: 'use Node 26 or newer' }
}

export function checkSqlite(): Finding {
  const subject = 'sqlite'
  try {
    const { version } = loadSqlite()
    refuseWalResetBug(version)
    return { verdict: 'good', subject, text: `SQLite ${version}` }
  } catch (error) {
    const text = 'without an engine nothing can be stored'
    return { verdict: 'bad', subject, text, remedy: errorMessage(error) }
  }
}

/** Node has already raised the soft limit as far as it can. Windows has no such limit. */
export function checkOpenFiles(): readonly Finding[] {
  if (process.platform === 'win32') return []
  const limit = execFileSync('/bin/sh', ['-c', 'ulimit -n'], { encoding: 'utf8' }).trim()
  const subject = 'open files'
  const text = `up to ${limit} open files and connections`
  if (limit === 'unlimited' || Number(limit) >= 4_096) return [{ verdict: 'good', subject, text }]
  return [{ verdict: 'doubtful', subject, text, remedy: 'raise the limit: ulimit -n 65536' }]
}

const watchMs = 300
const stepMaxMs = 20

/** Detects jumps of the wall clock, which affect schedules but not leases. */
export async function checkClock(): Promise<Finding> {
  const offsetMs = (): number => Date.now() - performance.now()
  const subject = 'clock'
  const startedMs = performance.now()
  const initialMs = offsetMs()
  let worstMs = 0
  while (performance.now() - startedMs < watchMs) {
    await delay(10)
    const stepMs = offsetMs() - initialMs
    if (Math.abs(stepMs) > Math.abs(worstMs)) worstMs = stepMs
  }
  if (Math.abs(worstMs) <= stepMaxMs) {
    return { verdict: 'good', subject, text: 'the wall clock keeps step with the monotonic clock' }
  }
  const text = `the wall clock moved by ${Math.round(worstMs)} ms within ${watchMs} ms`
  return { verdict: 'doubtful', subject, text, remedy: 'let NTP slew it, not step it' }
}
