/**
 * `holdfast_begin_job`, the public SQL function with which triggers and programs in other languages enqueue a job. Its
 * arguments are an API, and it stores the same row as `begin`. `src/jobs/core` defines the limits and the format of `meta`.
 */
import { encryptedPrefix } from '../../../ports/data/encryption.ts'
import { jobChannel } from './tables.ts'

const raiseIf = (condition: string, message: string, ...values: readonly string[]): string => `
  if ${condition} then
    raise invalid_parameter_value using message = format('${[`${message}'`, ...values].join(', ')});
  end if;`

/** The length as JavaScript counts it: a four-byte UTF-8 character is two code units. */
const utf16Length = (text: string): string =>
  `(length(${text}) + (select count(*) from regexp_matches(encode(convert_to(${text}, 'UTF8'), 'escape'), E'[\\\\\\\\](36[0-4]|[\\\\\\\\])', 'g') as found (parts)
    where parts[1] like '3%'))`

const isInvalidText = (text: string, lengthMax: number): string =>
  `(${text} !~ '[^[:space:]]' or (octet_length(${text}) > ${lengthMax} and ${utf16Length(text)} > ${lengthMax}))`

const requireText = (name: string, lengthMax: number, isOptional = true): string =>
  raiseIf(
    `${isInvalidText(name, lengthMax)}${isOptional ? '' : ' is not false'}`,
    `${name} is %L; expected 1 to ${lengthMax} characters, not only white space`,
    `left(${name}, 50)`,
  )

const requireRange = (name: string, min: number, max: number): string =>
  raiseIf(`${name} not between ${min} and ${max}`, `${name} is %s; expected ${min} to ${max}`, name)

const checks = [
  requireText('namespace', 100, false),
  requireText('name', 100, false),
  ...['id', 'group_name', 'unique_key'].map((name) => requireText(name, 200)),
  requireRange('priority', 0, 1_000),
  requireRange('attempts_max', 1, 1_000_000),
  requireRange('version', 1, 2 ** 31 - 1),
  raiseIf('v_input is null', 'input is NULL; expected JSON, such as %L', "'null'"),
  raiseIf(
    'length(v_input) > 1048576',
    'input has %s characters; expected at most 1048576',
    'length(v_input)',
  ),
  raiseIf(
    'delay is not null and due_at is not null',
    'got both delay and due_at; expected only one',
  ),
  raiseIf("delay not between '0' and '100 years'", 'delay is %s; expected 0 to 100 years', 'delay'),
  raiseIf(
    "due_at >= '10000-01-01Z'",
    'due_at is %s; expected a time before the year 10000',
    'due_at',
  ),
  raiseIf(
    "unique_until not in ('ended', 'started')",
    'unique_until is %L; expected ended or started',
    'left(unique_until, 50)',
  ),
  raiseIf(
    "jsonb_typeof(tags) <> 'object'",
    'tags is a JSON %s; expected an object',
    'jsonb_typeof(tags)',
  ),
  raiseIf(
    `tags is not null and (select count(*) > 8 or bool_or(jsonb_typeof(value) <> 'string' or ${isInvalidText('key', 50)}
      or ${isInvalidText("(value #>> '{}')", 200)}) from jsonb_each(tags))`,
    'tags is %s; expected at most 8 pairs of strings, with 1 to 50 characters in a name and 1 to 200 in a value',
    'left(tags::text, 200)',
  ),
].join('')

/**
 * The SQL counterpart of `movedError`. No worker would run a job that is stored after `holdfast move` has locked the port. A
 * database that holds only jobs may lack the table for the move marker.
 */
const requireUnmoved = `
  if has_table_privilege(to_regclass('holdfast_record'), 'select') then
    select r.value::json #> '{ports,jobs}' into v_move from holdfast_record r where r.space = v_scope and r.key = 'move';
  end if;
  if v_move ->> 'state' in ('leaving', 'left', 'arriving') then
    raise object_not_in_prerequisite_state using message = format('the jobs of the namespace %L %s %s', namespace,
      case v_move ->> 'state' when 'left' then 'were moved to' when 'leaving' then 'are being moved to' else 'are being moved here from' end,
      v_move ->> 'peer');
  end if;`

/** Matches the key that marks a value of the lossless codec. Each character may be literal or a JSON escape. */
const codecMarkerPattern = [...'$devalue']
  .map((letter) => `([${letter}]|[\\\\\\\\]u00${letter.charCodeAt(0).toString(16)})`)
  .join('')

/** Computes the `digest` of `connection/statements.ts` in two 32-bit halves. */
const computeScopeDigest = `
    v_bytes := convert_to(v_scope, 'UTF8');
    for place in 0..length(v_bytes) - 1 loop
      v_low := v_low # get_byte(v_bytes, place);
      v_high := (v_high * 435 + (v_low << 8) + ((v_low * 435) >> 32)) & 4294967295;
      v_low := (v_low * 435) & 4294967295;
    end loop;`

/**
 * `anycompatible` lets the input be `json`, `jsonb`, a row, or text that holds JSON. Release 0.3 understands neither
 * `attemptsMax` in `meta` nor the codec's type `Json`. Such jobs get a negative version, which that release does not run.
 */
export const beginFunction: string = `
create or replace function holdfast_begin_job(
  namespace text, name text, input anycompatible, id text default null, delay interval default null, due_at timestamptz default null,
  priority int default null, group_name text default null, tags jsonb default null, unique_key text default null,
  unique_until text default null, attempts_max int default null, version int default null, notify boolean default true)
returns text language plpgsql set search_path from current as $begin_job$
declare
  v_input text := case when pg_typeof(input) in ('text'::regtype, 'varchar'::regtype) then input::text::json else to_json(input) end;
  v_id text := coalesce(id, replace(gen_random_uuid()::text, '-', ''));
  v_version int := coalesce(version, 1);
  v_scope text;
  v_kind text;
  v_move json;
  v_result json;
  v_bytes bytea;
  v_high bigint := ${0xcbf29ce4};
  v_low bigint := ${0x84222325};
begin${checks}
  v_scope := ${utf16Length('namespace')} || ':' || namespace || ':';${requireUnmoved}
  v_scope := v_scope || name;
  v_scope := ${utf16Length('v_scope')} || ':' || v_scope || ':';
  select n.kind into v_kind from holdfast_job_name n where n.scope = v_scope;
  if not found then
    insert into holdfast_job_name (scope, namespace, name, kind) values (v_scope, namespace, name, 'job') on conflict do nothing;
    select n.kind into v_kind from holdfast_job_name n where n.scope = v_scope;
  end if;${raiseIf("v_kind <> 'job'", '%L is the name of a workflow; expected that of a job', 'name')}
  if v_input ~ E'"${codecMarkerPattern}"[[:space:]]*:' then
    v_input := json_build_object('$devalue', json_build_array(json_build_array('Json', 1), v_input)::text);
    v_version := -v_version;
  elsif attempts_max is not null then v_version := -v_version;
  end if;
  v_result := (holdfast_job_insert(json_build_array(json_build_object(
    'scope', v_scope, 'id', v_id, 'input', v_input, 'grp', coalesce(group_name, ''), 'priority', coalesce(priority, 0), 'child', false,
    'meta', json_strip_nulls(json_build_object('version', nullif(v_version, 1), 'attemptsMax', attempts_max))::text,
    'delay', coalesce(ceil(extract(epoch from delay) * 1000), 0)::bigint,
    'at', case when due_at is not null then ceil(extract(epoch from greatest(due_at, 'epoch')) * 1000)::bigint end,
    'tags', nullif(tags, '{}')::text,
    'unique_key', unique_key, 'until', coalesce(unique_until, 'ended'), 'holds', unique_until = 'started'))))[1];
  if v_result ->> 2 <> v_input then
    if v_result ->> 2 like '${encryptedPrefix}%' then
      raise unique_violation using message = format('job %L already has the id %L, with an encrypted input that SQL cannot compare', name, v_id);
    elsif (v_result ->> 2)::jsonb <> v_input::jsonb then
      raise unique_violation using message = format('job %L already has the id %L with another input', name, v_id);
    end if;
  end if;
  if notify is not false then${computeScopeDigest}
    perform pg_notify('${jobChannel}', 'ready ' || to_hex((v_high << 32) | v_low));
  end if;
  return coalesce(v_result ->> 1, v_id);
end $begin_job$;
`
