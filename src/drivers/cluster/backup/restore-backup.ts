/**
 * The operator's side of a restore. It reads the file twice: to verify it before the cluster is touched, and to send it.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { isHoldfastError, outcomeOf, UnavailableError } from '../../../errors.ts'
import type { DiskFile } from '../../../runtime/disk.ts'
import { lazyModule } from '../../../runtime/lazy-module.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { toMarkedJson } from '../connection/marked-json.ts'
import { type CommandReply, unwrapReply } from '../state-machine/command.ts'
import { pieceOrderError } from '../state-machine/restore.ts'
import { parseLine } from '../state-machine/snapshot.ts'
import { requireFormat } from '../state-machine/snapshot-loader.ts'
import { numbersPerMs } from '../state-machine/state-machine.ts'
import { readBackup } from './backup-file.ts'

/** Commits one step through the leader. */
export type RestoreStep = (call: string, ...values: readonly unknown[]) => Promise<CommandReply>

/** Small enough that a member applies it in a few milliseconds. */
const pieceChars = 262_144
const attemptsMax = 5
const upgradeCode = lazyModule(() => import('../../../compat/data/cluster/convert.ts'))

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
    await sendPieces(step, id, inPieces(withLaterNumbers(texts, runtime.clock.wallMs())))
    return Number(await commit(step, 'restore.end', id))
  } finally {
    await file.close()
  }
}

type Texts = AsyncIterable<string> | Iterable<string>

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

/**
 * Raises the counter of tokens and versions by the age of the backup's cluster. Without this, two clusters that are restored
 * from one backup, one after the loss of the other, would issue the same tokens.
 */
async function* withLaterNumbers(texts: Texts, wallMs: number): AsyncGenerator<string> {
  let head: string | undefined = ''
  for await (const text of texts) {
    if (head === undefined) {
      yield text
      continue
    }
    head += text
    const [format = '', second = '', ...others]: string[] = head.split('\n')
    if (others.length === 0) continue
    head = undefined
    yield [format, advanceCounter(second, wallMs), ...others].join('\n')
  }
  if (head !== undefined) yield head
}

function advanceCounter(text: string, wallMs: number): string {
  const line = parseLine(text)
  if (line[0] !== 'machine') return text
  const [tag, machine] = line
  const ageMs = Math.max(0, Math.floor(wallMs - machine.wallOffsetMs))
  const lastNumber = machine.lastNumber + BigInt(ageMs) * BigInt(numbersPerMs)
  return toMarkedJson([tag, { ...machine, lastNumber }])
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
