/**
 * Prints progress to standard error once a second. Faster operations print nothing.
 */
import { statSync } from 'node:fs'
import process from 'node:process'

const everyMs = 1_000

export async function withProgress<Result>(
  label: string,
  work: () => Promise<Result>,
  getDetail: () => string = () => '',
): Promise<Result> {
  let seconds = 0
  const timer = setInterval(() => {
    seconds += everyMs / 1_000
    const detail = getDetail()
    process.stderr.write(`${label}: ${seconds} s${detail === '' ? '' : `, ${detail}`}\n`)
  }, everyMs)
  try {
    return await work()
  } finally {
    clearInterval(timer)
  }
}

/** 0 if there is no such file. */
export function fileSize(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}
