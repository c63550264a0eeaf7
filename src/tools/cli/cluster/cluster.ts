/**
 * `holdfast cluster` runs a member or administers a running cluster. Each command prints its result as text or, with `--json`,
 * as one line of JSON.
 */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { errorText } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import { byteOrderMark, isWide } from '../../../core/runtime/reading/encoding.ts'
import type { MutualTls } from '../../../core/runtime/tls/credentials.ts'
import { exitCodeOf } from '../command-line/exit-code.ts'
import { printErrorLine, printText } from '../command-line/output.ts'
import { type CommandOutput, type OperatorCommand, operatorCommands } from './commands.ts'
import type { ClusterAccess, OperatorRequest } from './request.ts'
import { type MemberRequest, startMember } from './start.ts'

/** @returns the exit code. */
export function runOperatorCommand(
  command: OperatorCommand,
  request: OperatorRequest,
): Promise<number> {
  return withErrorReport(request, async () => {
    const outcome = await operatorCommands[command](request)
    print(request, outcome)
    return outcome.code ?? 0
  })
}

/** @returns the exit code, once the member has stopped. */
export function runMember(request: MemberRequest): Promise<number> {
  return withErrorReport(request, () => startMember(request))
}

async function withErrorReport(
  access: ClusterAccess,
  work: () => Promise<number>,
): Promise<number> {
  try {
    return await work()
  } catch (error) {
    if (!isHoldfastError(error)) throw error
    printError(access, error)
    return exitCodeOf[error.outcome]
  }
}

/** Reads secrets from a file or the environment, because any local user can see a command line. */
export function loadSecrets(path: string | undefined): readonly string[] | undefined {
  const { HOLDFAST_CLUSTER_SECRET: variable } = process.env
  if (path === undefined) return variable ? [variable] : undefined
  return readSecretsFile('--secret-file', path)
}

function readText(flag: string, path: string): string {
  try {
    const bytes = readFileSync(path)
    // UTF-8 is not normalized, because a byte order mark or carriage return is part of the secret.
    const encoding = byteOrderMark(bytes)?.encoding ?? 'utf-8'
    if (!isWide(encoding)) return bytes.toString()
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    throw new InvalidArgumentError(`${flag} ${path} cannot be read: ${errorText(cause)}`)
  }
}

/** The files have Kubernetes' standard names, and are reloaded for each connection. */
export function loadCertificates(folder: string | undefined): MutualTls | undefined {
  if (folder === undefined) return undefined
  const pem = (name: string): string => readText('--tls-folder', join(folder, name))
  const load = () => ({ ca: pem('ca.crt'), cert: pem('tls.crt'), key: pem('tls.key') })
  load()
  return load
}

export function readSecretsFile(
  flag: string,
  path: string | undefined,
): readonly string[] | undefined {
  if (path === undefined) return undefined
  const text = readText(flag, path)
  const secrets = text.split('\n').filter((line) => !/^\s*(#\s|$)/.test(line))
  if (secrets.length > 0) return secrets
  throw new InvalidArgumentError(`${flag} ${path} is empty; expected a secret in a line`)
}

function print({ asJson }: ClusterAccess, { json, text }: CommandOutput): void {
  printText(`${asJson ? JSON.stringify(json) : text}\n`)
}

function printError(
  { asJson }: ClusterAccess,
  { code, outcome, message }: Error & { readonly code: string; readonly outcome: string },
): void {
  if (asJson) {
    printText(`${JSON.stringify({ error: { code, outcome, message } })}\n`)
    return
  }
  const advice = outcome === 'unknown' ? ' (it may have happened: look at the status)' : ''
  printErrorLine(`holdfast: ${message}${advice}`)
}
