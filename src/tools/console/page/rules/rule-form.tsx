/**
 * The form that overrides the options of one target.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { RuleSetting, RuleTarget } from '../../../../features/rules/types.ts'
import { formatRuleValues, parseRuleValue } from '../../../../features/rules/value-text.ts'
import type { SetRuleRequest, UnsetRuleRequest } from '../../work/rules/types.ts'
import { visibleText } from '../../work/visible-text.ts'
import { type Draft, Field, FormBody, FormDialog, openForm } from '../forms/form.tsx'
import { notify } from '../parts/dialog.tsx'
import { request, revision } from '../work/requests.ts'

/** No option has this name. */
const expiryField = 'rule-expiry'

const expiries = [
  ['', 'never'],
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

/** @returns the message of a failure. */
export async function changeRule(
  route: 'set-rule' | 'unset-rule',
  body: SetRuleRequest | UnsetRuleRequest,
): Promise<string | undefined> {
  try {
    await request(route, {}, body)
    return undefined
  } catch (error) {
    const { message, outcome } = error as Error & { readonly outcome: string }
    return `${visibleText(message).replace(/[^.?]$/, '$&.')} ${outcome === 'unknown' ? 'It may have been saved.' : 'Nothing was changed.'}`
  } finally {
    revision.value += 1
  }
}

export function RuleForm({ target, settings }: RuleTarget): JSX.Element {
  const [texts, setTexts] = useState<Readonly<Record<string, string>>>({})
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

  async function submit(): Promise<void> {
    const values = Object.fromEntries(entered)
    const forMs = Number(texts[expiryField]) || undefined
    setBusy(true)
    const failure = await changeRule('set-rule', { target, values, forMs })
    setBusy(false)
    if (failure !== undefined) return setError(failure)
    openForm.value = undefined
    notify(`${visibleText(target)} now has ${formatRuleValues(values)}.`)
  }

  return (
    <FormDialog title={`Override ${visibleText(target)}`}>
      <FormBody
        verb="Apply"
        error={error}
        isBusy={isBusy}
        submit={entered.length === 0 || isBusy ? undefined : () => void submit()}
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
        <Field draft={draft} name={expiryField} label="Expires after" options={expiries} isWide />
      </FormBody>
    </FormDialog>
  )
}

function hintFor({ name, codeValues, override }: RuleSetting): string | undefined {
  const code = name === 'circuit' ? '' : `In code: ${codeValues.join(' or ') || 'not set'}.`
  return `${code} ${override ? `Now: ${override.value}.` : ''}`.trim() || undefined
}
