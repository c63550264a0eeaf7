/**
 * The form that overrides the options of one target.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { RuleChange, RuleSetting, RuleTarget } from '../../../../features/rules/types.ts'
import { formatRuleValues, parseRuleValue } from '../../../../features/rules/value-text.ts'
import type { SetRuleRequest, UnsetRuleRequest } from '../../work/rules/types.ts'
import { visibleText } from '../../work/visible-text.ts'
import { type Draft, Field, FormBody, FormDialog, openForm } from '../forms/form.tsx'
import type { Texts } from '../forms/texts.ts'
import { notify } from '../parts/dialog.tsx'
import { formatRelative } from '../parts/when.tsx'
import { request, revision } from '../work/requests.ts'
import { listOverrides } from './rule-list.ts'

/** No option has this name. */
const expiryField = 'rule-expiry'

const keep = 'keep'
const expiryHint =
  'It applies to the values that you enter, or to all overrides if you enter none. If you leave it, a new value expires with the newest override.'

const expiries = [
  ['never', 'never'],
  ['300000', '5 minutes'],
  ['900000', '15 minutes'],
  ['3600000', '1 hour'],
  ['14400000', '4 hours'],
  ['86400000', '1 day'],
] as const

const circuits = [
  ['', 'leave as it is'],
  ['open', 'open: refuse every call'],
  ['closed', 'closed: never open'],
] as const

/** @returns the answer, or the message of a failure. */
export async function changeRule<Output>(
  route: 'set-rule' | 'unset-rule',
  body: SetRuleRequest | UnsetRuleRequest,
): Promise<Output | string> {
  try {
    return await request<Output>(route, {}, body)
  } catch (error) {
    const { message, outcome } = error as Error & { readonly outcome: string }
    return `${visibleText(message).replace(/[^.?]$/, '$&.')} ${outcome === 'unknown' ? 'It may have been saved.' : 'Nothing was changed.'}`
  } finally {
    revision.value += 1
  }
}

export function RuleForm(shown: RuleTarget): JSX.Element {
  const { target, settings } = shown
  const overrides = listOverrides([shown])
  const hasOverrides = overrides.length > 0
  const [texts, setTexts] = useState<Texts>({ [expiryField]: hasOverrides ? keep : 'never' })
  const [error, setError] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  const draft: Draft = {
    texts,
    errors: {},
    change: (field, text) => setTexts((last) => ({ ...last, [field]: text })),
  }
  const entered = settings.flatMap(({ name }) => {
    const text = texts[name]?.trim()
    return text ? [[name, parseRuleValue(text)] as const] : []
  })

  const keepsExpiry = texts[expiryField] === keep
  // A new expiry without a new value is for all overrides of the target.
  const renewed = keepsExpiry ? [] : overrides.map(({ name, value }) => [name, value] as const)
  const changed = entered.length > 0 ? entered : renewed

  async function submit(): Promise<void> {
    setBusy(true)
    const change = await changeRule<RuleChange>('set-rule', {
      target,
      values: Object.fromEntries(changed),
      forMs: Number(texts[expiryField]) || undefined,
      keepsExpiry,
      // The server refuses the change if another operator has changed these since.
      seen: Object.fromEntries(overrides.map(({ name, setAtMs }) => [name, setAtMs])),
    })
    setBusy(false)
    if (typeof change === 'string') return setError(change)
    openForm.value = undefined
    const values = formatRuleValues(change.values)
    notify(`${visibleText(target)} now has ${values}. It ${describeExpiry(change)}.`)
  }

  return (
    <FormDialog title={`Override ${visibleText(target)}`}>
      <FormBody
        verb="Apply"
        error={error}
        isBusy={isBusy}
        submit={changed.length === 0 || isBusy ? undefined : () => void submit()}
      >
        <p class="wide">
          All processes apply it within two seconds. An empty field stays as it is.
          {target.startsWith('instance/') && ' The weight 0 drains the instance.'}
        </p>
        {settings.map((setting) => (
          <Field
            key={setting.name}
            draft={draft}
            name={setting.name}
            label={setting.name}
            hint={hintFor(setting)}
            {...(setting.name === 'circuit' ? { options: circuits } : { type: 'number' })}
          />
        ))}
        <Field
          draft={draft}
          name={expiryField}
          label="Expires after"
          options={hasOverrides ? [[keep, 'leave as it is'], ...expiries] : expiries}
          hint={hasOverrides ? expiryHint : undefined}
          isWide
        />
      </FormBody>
    </FormDialog>
  )
}

function describeExpiry({ expiresAtMs }: Pick<RuleChange, 'expiresAtMs'>): string {
  return expiresAtMs === undefined ? 'never expires' : `expires ${formatRelative(expiresAtMs)}`
}

function hintFor({ name, codeValues, override }: RuleSetting): string | undefined {
  const code = name === 'circuit' ? '' : `In code: ${codeValues.join(' or ') || 'not set'}.`
  const now = override ? `Now: ${override.value}, and ${describeExpiry(override)}.` : ''
  return `${code} ${now}`.trim() || undefined
}
