/** Prints the progress of a simulation and the report of a failing seed. */

import process from 'node:process'
import { writePrivateFile } from '../../../core/runtime/nodejs/private-files.ts'
import type { SimulateRequest } from './request.ts'
import { explainSeed } from './seed-pool.ts'
import type { SeedFailure } from './seed-worker.ts'

export interface ExplainedFailure {
  readonly text: string
  readonly json: object
}

/** Shrinks the failure, renders its timeline and adds the command that replays it. */
export async function explainFailure(
  request: SimulateRequest,
  failure: SeedFailure,
): Promise<ExplainedFailure> {
  const rerun = await explainSeed(request, failure.seed)
  const { seed, name, message, atMs, fixture, text, html } = rerun?.failure ?? failure
  const replay = replayCommand(request, seed)
  const lines = [
    `FAILED  seed ${seed} at ${atMs} ms: ${name}: ${message}`,
    '',
    text,
    '',
    `replay: ${replay}`,
  ]
  if (fixture !== undefined) {
    lines.push(
      `or save the line below and run: holdfast simulate ${request.target} --plan SAVED.json`,
    )
    lines.push(fixture)
  }
  if (request.html !== undefined) {
    writePrivateFile(request.html, html)
    lines.push(`picture: ${request.html}`)
  }
  const plan: unknown = fixture === undefined ? undefined : JSON.parse(fixture)
  return { text: lines.join('\n'), json: { seed, name, message, atMs, replay, plan } }
}

export function reportHung(request: SimulateRequest, seed: number): void {
  process.stdout.write(
    `seed ${seed} did not come back within ${request.seedSecondsMax} s: an endless loop?\n` +
      `replay: ${replayCommand(request, seed)}\n`,
  )
}

export function replayCommand({ target, faults }: SimulateRequest, seed: number): string {
  const kinds = typeof faults === 'string' ? faults : faults?.join(',')
  return `holdfast simulate ${target} --seed ${seed}${kinds === undefined ? '' : ` --faults ${kinds}`}`
}

/** Updates one line on a terminal, and otherwise prints a line every five seconds. */
export function startProgress(line: () => string): { stop(): void } {
  const { stderr } = process
  const show = (): void => void stderr.write(stderr.isTTY ? `\r\x1b[K${line()}` : `${line()}\n`)
  const timer = setInterval(show, stderr.isTTY ? 200 : 5_000)
  return {
    stop() {
      clearInterval(timer)
      if (stderr.isTTY) stderr.write('\r\x1b[K')
    },
  }
}
