/**
 * The operator's side of a restore. It reads the file twice: to verify it before the cluster is touched, and to send it.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { isHoldfastError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { DiskFile } from '../../../core/runtime/disk.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type CommandReply, unwrapReply } from '../state-machine/command.ts'
import { pieceOrderError } from '../state-machine/restore.ts'
import { parseLine } from '../state-machine/snapshot.ts'
import { requireFormat } from '../state-machine/snapshot-loader.ts'
import { agedUntil, type Texts } from './backup-age.ts'
import { readBackup } from './backup-file.ts'

/** Commits one step through the leader. */
export type RestoreStep = (call: string, ...values: readonly unknown[]) => Promise<CommandReply>

/** Small enough that a member applies it in a few milliseconds. */
const pieceChars = 262_144
const attemptsMax = 5
const upgradeCode = lazyModule(() => import('../format-1/convert.ts'))

/** @returns The number of restored namespaces. */
export async function restoreBackup(
  runtime: Runtime,
  path: string,
  step: RestoreStep,
): Promise<number> {
  const file = await runtime.disk.open(path, 'read')
  try {
    const texts = await verifiedTexts(file, path)
    const id = runtime.random.id('cluster-restore')
    await sendPieces(step, id, inPieces(agedUntil(texts, runtime.clock.wallMs())))
    return Number(await commit(step, 'restore.end', id))
  } finally {
    await file.close()
  }
}

async function verifiedTexts(file: DiskFile, path: string): Promise<Texts> {
  const { convertedBackup, isOldBackup } = await upgradeCode()
  let first: string | undefined
  const old: string[] = []
  for await (const text of readBackup(file, path)) {
    first ??= text
    if (isOldBackup(first)) old.push(text)
  }
  if (old.length > 0) return convertedBackup(old)
  requireFormat(parseLine(first?.split('\n', 1)[0] ?? ''))
  return readBackup(file, path)
}

async function* inPieces(texts: Texts): AsyncGenerator<string> {
  for await (const text of texts) {
    for (let at = 0; at < text.length; at += pieceChars) yield text.slice(at, at + pieceChars)
  }
}

/** Nothing is visible before the last step, so no failure here has an unknown outcome. */
async function sendPieces(step: RestoreStep, id: string, pieces: Texts): Promise<void> {
  try {
    await repeatWhileUnknown(() => commit(step, 'restore.begin', id))
    let at = 0
    for await (const piece of pieces) {
      const repeated = pieceOrderError(at, at + 1).message
      await repeatWhileUnknown(() =>
        commit(step, 'restore.piece', id, at, piece).catch((error: unknown) => {
          if (errorMessage(error) !== repeated) throw error
        }),
      )
      at += 1
    }
  } catch (cause) {
    if (!isHoldfastError(cause) || cause.outcome !== 'unknown') throw cause
    throw new UnavailableError('the restore was interrupted and had no effect; run it again', {
      cause,
    })
  }
}

/** A change of leader leaves one step in doubt, which must not cost the whole restore. */
async function repeatWhileUnknown(send: () => Promise<unknown>): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      await send()
      return
    } catch (error) {
      if (outcomeOf(error) !== 'unknown' || attempt === attemptsMax) throw error
    }
  }
}

/** A step that a former leader stamped had no effect, and is sent again. */
async function commit(step: RestoreStep, call: string, ...values: unknown[]): Promise<unknown> {
  for (let attempt = 1; attempt <= attemptsMax; attempt += 1) {
    const reply = await step(call, ...values)
    if (!('refused' in reply)) return unwrapReply(reply)
  }
  throw new UnavailableError('the restore had no effect, because the leader keeps changing')
}
