-- | The public SQL function with which triggers and programs in other languages enqueue a job. Its arguments are an
-- | API, and it stores the same row as `begin`, which defines the limits and the format of `meta`.
-- |
-- | `anycompatible` lets the input be `json`, `jsonb`, a row, or text that holds JSON. A job with `attemptsMax` in
-- | `meta`, or with the codec's type `Json`, is stored with a negative version.
create or replace function holdfast_begin_job(
  namespace text, name text, input anycompatible, id text default null, delay interval default null,
  due_at timestamptz default null, priority int default null, group_name text default null, tags jsonb default null,
  unique_key text default null, unique_until text default null, attempts_max int default null, version int default null,
  notify boolean default true
) returns text
language plpgsql set search_path from current as $begin_job$
declare
  v_input text := case
    when pg_typeof(input) in ('text'::regtype, 'varchar'::regtype) then input::text::json
    else to_json(input)
  end;
  v_id text := coalesce(id, replace(gen_random_uuid()::text, '-', ''));
  v_version int := coalesce(version, 1);
  v_scope text;
  v_kind text;
  v_move json;
  v_result json;
  v_bytes bytea;
  v_high bigint := 3421674724;
  v_low bigint := 2216829733;
begin
  -- | The length as JavaScript counts it: a four-byte UTF-8 character is two code units.
  if (
    namespace !~ '[^[:space:]]'
    or (
      octet_length(namespace) > 100
      and (
        length(namespace) + (
          select count(*)
          from regexp_matches(
            encode(convert_to(namespace, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
          ) as found (parts)
          where parts[1] like '3%'
        )
      ) > 100
    )
  ) is not false
  then
    raise invalid_parameter_value
      using message = format(
        'namespace is %L; expected 1 to 100 characters, not only white space', left(namespace, 50)
      );
  end if;

  if (
    name !~ '[^[:space:]]'
    or (
      octet_length(name) > 100
      and (
        length(name) + (
          select count(*)
          from regexp_matches(
            encode(convert_to(name, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
          ) as found (parts)
          where parts[1] like '3%'
        )
      ) > 100
    )
  ) is not false
  then
    raise invalid_parameter_value
      using message = format('name is %L; expected 1 to 100 characters, not only white space', left(name, 50));
  end if;

  if (
    id !~ '[^[:space:]]'
    or (
      octet_length(id) > 200
      and (
        length(id) + (
          select count(*)
          from regexp_matches(encode(convert_to(id, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g') as found (parts)
          where parts[1] like '3%'
        )
      ) > 200
    )
  )
  then
    raise invalid_parameter_value
      using message = format('id is %L; expected 1 to 200 characters, not only white space', left(id, 50));
  end if;

  if (
    group_name !~ '[^[:space:]]'
    or (
      octet_length(group_name) > 200
      and (
        length(group_name) + (
          select count(*)
          from regexp_matches(
            encode(convert_to(group_name, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
          ) as found (parts)
          where parts[1] like '3%'
        )
      ) > 200
    )
  )
  then
    raise invalid_parameter_value
      using message = format(
        'group_name is %L; expected 1 to 200 characters, not only white space', left(group_name, 50)
      );
  end if;

  if (
    unique_key !~ '[^[:space:]]'
    or (
      octet_length(unique_key) > 200
      and (
        length(unique_key) + (
          select count(*)
          from regexp_matches(
            encode(convert_to(unique_key, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
          ) as found (parts)
          where parts[1] like '3%'
        )
      ) > 200
    )
  )
  then
    raise invalid_parameter_value
      using message = format(
        'unique_key is %L; expected 1 to 200 characters, not only white space', left(unique_key, 50)
      );
  end if;

  if priority not between 0 and 1000 then
    raise invalid_parameter_value using message = format('priority is %s; expected 0 to 1000', priority);
  end if;
  if attempts_max not between 1 and 1000000 then
    raise invalid_parameter_value using message = format('attempts_max is %s; expected 1 to 1000000', attempts_max);
  end if;
  if version not between 1 and 2147483647 then
    raise invalid_parameter_value using message = format('version is %s; expected 1 to 2147483647', version);
  end if;
  if v_input is null then
    raise invalid_parameter_value using message = format('input is NULL; expected JSON, such as %L', 'null');
  end if;
  if length(v_input) > 1048576 then
    raise invalid_parameter_value
      using message = format('input has %s characters; expected at most 1048576', length(v_input));
  end if;
  if delay is not null and due_at is not null then
    raise invalid_parameter_value using message = format('got both delay and due_at; expected only one');
  end if;
  if delay not between '0' and '100 years' then
    raise invalid_parameter_value using message = format('delay is %s; expected 0 to 100 years', delay);
  end if;
  if due_at >= '10000-01-01Z' then
    raise invalid_parameter_value using message = format('due_at is %s; expected a time before the year 10000', due_at);
  end if;
  if unique_until not in ('ended', 'started') then
    raise invalid_parameter_value
      using message = format('unique_until is %L; expected ended or started', left(unique_until, 50));
  end if;
  if jsonb_typeof(tags) <> 'object' then
    raise invalid_parameter_value using message = format('tags is a JSON %s; expected an object', jsonb_typeof(tags));
  end if;
  if tags is not null
    and (
      select count(*) > 8
        or bool_or(
          jsonb_typeof(value) <> 'string'
          or (
            key !~ '[^[:space:]]'
            or (
              octet_length(key) > 50
              and (
                length(key) + (
                  select count(*)
                  from regexp_matches(
                    encode(convert_to(key, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
                  ) as found (parts)
                  where parts[1] like '3%'
                )
              ) > 50
            )
          )
          or (
            (value #>> '{}') !~ '[^[:space:]]'
            or (
              octet_length((value #>> '{}')) > 200
              and (
                length((value #>> '{}')) + (
                  select count(*)
                  from regexp_matches(
                    encode(convert_to((value #>> '{}'), 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
                  ) as found (parts)
                  where parts[1] like '3%'
                )
              ) > 200
            )
          )
        )
      from jsonb_each(tags)
    )
  then
    raise invalid_parameter_value
      using message = format(
        'tags is %s; expected at most 8 pairs of strings, with 1 to 50 characters in a name and 1 to 200 in a value',
        left(tags::text, 200)
      );
  end if;

  v_scope := (
    length(namespace) + (
      select count(*)
      from regexp_matches(
        encode(convert_to(namespace, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
      ) as found (parts)
      where parts[1] like '3%'
    )
  ) || ':' || namespace || ':';

  -- | The SQL counterpart of `movedError`. No worker would run a job that is stored after `holdfast move` has locked
  -- | the port. A database that holds only jobs may lack the table for the move marker.
  if has_table_privilege(to_regclass('holdfast_record'), 'select') then
    select r.value::json #> '{ports,jobs}' into v_move
      from holdfast_record r
      where r.space = v_scope and r.key = 'move';
  end if;

  if v_move ->> 'state' in ('leaving', 'left', 'arriving') then
    raise object_not_in_prerequisite_state
      using message = format(
        'the jobs of the namespace %L %s %s', namespace,
        case
          v_move ->> 'state'
          when 'left' then 'were moved to'
          when 'leaving' then 'are being moved to'
          else 'are being moved here from'
        end,
        v_move ->> 'peer'
      );
  end if;

  v_scope := v_scope || name;
  v_scope := (
    length(v_scope) + (
      select count(*)
      from regexp_matches(
        encode(convert_to(v_scope, 'UTF8'), 'escape'), E'[\\\\](36[0-4]|[\\\\])', 'g'
      ) as found (parts)
      where parts[1] like '3%'
    )
  ) || ':' || v_scope || ':';
  select n.kind into v_kind from holdfast_job_name n where n.scope = v_scope;
  if not found then
    insert into holdfast_job_name (scope, namespace, name, kind)
      values (v_scope, namespace, name, 'job')
      on conflict do nothing;
    select n.kind into v_kind from holdfast_job_name n where n.scope = v_scope;
  end if;

  if v_kind <> 'job' then
    raise invalid_parameter_value using message = format('%L is the name of a workflow; expected that of a job', name);
  end if;

  -- | Matches the key that marks a value of the lossless codec. Each character may be literal or a JSON escape.
  if v_input ~ E'"([$]|[\\\\]u0024)([d]|[\\\\]u0064)([e]|[\\\\]u0065)([v]|[\\\\]u0076)([a]|[\\\\]u0061)([l]|[\\\\]u006c)([u]|[\\\\]u0075)([e]|[\\\\]u0065)"[[:space:]]*:'
  then
    v_input := json_build_object('$devalue', json_build_array(json_build_array('Json', 1), v_input)::text);
    v_version := -v_version;
  elsif attempts_max is not null then
    v_version := -v_version;
  end if;

  v_result := (
    holdfast_job_insert(
      json_build_array(
        json_build_object(
          'scope', v_scope,
          'id', v_id,
          'input', v_input,
          'grp', coalesce(group_name, ''),
          'priority', coalesce(priority, 0),
          'child', false,
          'meta', json_strip_nulls(
            json_build_object('version', nullif(v_version, 1), 'attemptsMax', attempts_max)
          )::text,
          'delay', coalesce(ceil(extract(epoch from delay) * 1000), 0)::bigint,
          'at', case
            when due_at is not null then ceil(extract(epoch from greatest(due_at, 'epoch')) * 1000)::bigint
          end,
          'tags', nullif(tags, '{}')::text,
          'unique_key', unique_key,
          'until', coalesce(unique_until, 'ended'),
          'holds', unique_until = 'started'
        )
      )
    )
  )[1];

  if v_result ->> 2 <> v_input then
    if v_result ->> 2 like 'hf1.%' then
      raise unique_violation
        using message = format(
          'job %L already has the id %L, with an encrypted input that SQL cannot compare', name, v_id
        );
    elsif (v_result ->> 2)::jsonb <> v_input::jsonb then
      raise unique_violation using message = format('job %L already has the id %L with another input', name, v_id);
    end if;
  end if;

  if notify is not false then
    -- | Computes the `digest` of `connection/statements.ts` in two 32-bit halves.
    v_bytes := convert_to(v_scope, 'UTF8');
    for place in 0..length(v_bytes) - 1 loop
      v_low := v_low # get_byte(v_bytes, place);
      v_high := (v_high * 435 + (v_low << 8) + ((v_low * 435) >> 32)) & 4294967295;
      v_low := (v_low * 435) & 4294967295;
    end loop;
    perform pg_notify('holdfast_job', 'ready ' || to_hex((v_high << 32) | v_low));
  end if;

  return coalesce(v_result ->> 1, v_id);
end $begin_job$
;
