/**
 * The report of `holdfast reencrypt` as text.
 */
import type { RotationReport } from '../../../node/index.ts'

const verdicts = {
  needed: 'Keep the older secrets: stored values need them.',
  unknown: 'Keep the older secrets until you have dealt with what was not checked.',
  unused:
    'No stored value needs an older secret. Backups from before the rotation still do.\nKeep the first secret of HOLDFAST_SECRETS: it was taken as the newest.',
}

export function formatReport(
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
