/**
 * The command line of `holdfast reencrypt`.
 */

import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { RotationReport } from '../../../node/index.ts'
import { type Command, command } from '../command-line/command.ts'
import { flag, optional } from '../command-line/option.ts'
import { printText } from '../command-line/output.ts'
import { listOf, text } from '../command-line/value-kinds.ts'
import { recordPortOptions, storeForms, storeOptions } from '../store/store-options.ts'
import { nodeOptions } from '../transactions/command-line.ts'

export const reencrypt: Command = command({
  name: 'reencrypt',
  about: 'Encrypts stored values with the newest secret, and says whether an older one is needed.',
  notes:
    'HOLDFAST_SECRETS has the secrets, the newest first, with commas between them; the other commands read it, too. ' +
    'Without --store, --file and --engine it takes HOLDFAST_STORE, or else the file in .holdfast. ' +
    'The module of --engine may also export "records", "queues", "logs", "jobs", "database", "sessions", "stores", "idempotency" and "counters", and a list "databases".',
  options: {
    ...nodeOptions,
    store: optional(text('URL'), storeForms),
    schema: storeOptions.schema,
    queues: storeOptions.queues,
    jobs: storeOptions.jobs,
    database: storeOptions.database,
    ...recordPortOptions,
    check: flag('rewrites nothing, and exits with 1 unless the older secrets are unused'),
    ignore: optional(
      listOf(text('KIND', 100)),
      'kinds that cannot be checked, and that you have dealt with',
    ),
    json: flag('the report as one line of JSON'),
  },
  async run(values) {
    if (!process.env.HOLDFAST_SECRETS) {
      throw new InvalidArgumentError('HOLDFAST_SECRETS is not set; expected NEW,OLD')
    }
    const { importEngineModule } = await import('../engine-choice.ts')
    const { withRotatedNode } = await import('./rotated-node.ts')
    const { reencrypt: run } = await import('../../../node/index.ts')
    const { check, ignore, json, engine } = values
    return withRotatedNode(values, async (node) => {
      const databases =
        engine === undefined ? undefined : (await importEngineModule(engine)).databases
      const report = await run(node, { check, ignore, databases })
      printText(`${json ? JSON.stringify(report) : formatReport(report, check)}\n`)
      return check && report.oldSecrets !== 'unused' ? 1 : 0
    })
  },
})

const verdicts = {
  needed: 'Keep the older secrets: stored values need them.',
  unknown: 'Keep the older secrets until you have dealt with what was not checked.',
  unused:
    'No stored value needs an older secret. Backups from before the rotation still do.\nKeep the first secret of HOLDFAST_SECRETS: it was taken as the newest.',
}

/** The report of `holdfast reencrypt` as text. */
function formatReport(
  { oldSecrets, secrets, kinds, unchecked }: RotationReport,
  isCheck: boolean,
): string {
  const records = kinds.find(({ kind }) => kind === 'record')
  return [
    ...(isCheck ? [] : [`records written again: ${records?.rewritten ?? 0}`]),
    ...kinds.map(({ about, checked, rewritten, remaining, until }) => {
      const counts = [`${checked} checked`, ...(isCheck ? [] : [`${rewritten} rewritten`])]
      return `${about}: ${counts.join(', ')}, ${remaining} with an older secret${until ? ` (if not rewritten, until ${until})` : ''}`
    }),
    ...secrets.map(({ keyId, index, values }) => {
      const secret = index === undefined ? 'missing in HOLDFAST_SECRETS' : `secret ${index + 1}`
      return `key ${keyId} (${secret}): needed by ${values} values`
    }),
    ...unchecked.map(({ kind, reason }) => `not checked: ${kind}: ${reason}`),
    verdicts[oldSecrets],
  ].join('\n')
}
