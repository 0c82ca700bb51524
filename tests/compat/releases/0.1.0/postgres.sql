CREATE TABLE public.dumped (
    at timestamp with time zone
);
CREATE TABLE public.idem_intent (
    name text NOT NULL,
    key text NOT NULL,
    version bigint NOT NULL,
    answered_at bigint NOT NULL,
    entry bytea NOT NULL
);
CREATE TABLE public.idempotency_key (
    scope text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    operation uuid NOT NULL,
    attempt uuid NOT NULL,
    token bigint NOT NULL,
    fingerprint bytea NOT NULL,
    status text NOT NULL COLLATE pg_catalog."C",
    version bigint NOT NULL,
    checkpoint bigint NOT NULL,
    claimed_at timestamp with time zone NOT NULL,
    lease_until timestamp with time zone NOT NULL,
    repeat_until timestamp with time zone NOT NULL,
    recovery_point text COLLATE pg_catalog."C",
    recovery_data bytea,
    request_route text COLLATE pg_catalog."C",
    request_data bytea,
    response_code smallint,
    response_headers bytea,
    response_body bytea,
    created_at timestamp with time zone NOT NULL,
    ended_at timestamp with time zone,
    expires_at timestamp with time zone NOT NULL,
    is_late boolean DEFAULT false NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT idempotency_key_check CHECK (((status = 'in_progress'::text) OR (NOT is_late))),
    CONSTRAINT idempotency_key_check1 CHECK (((status = 'in_progress'::text) = (ended_at IS NULL))),
    CONSTRAINT idempotency_key_check10 CHECK (((status <> 'failed'::text) OR (repeat_until = 'infinity'::timestamp with time zone))),
    CONSTRAINT idempotency_key_check2 CHECK (((recovery_point IS NULL) = (recovery_data IS NULL))),
    CONSTRAINT idempotency_key_check3 CHECK (((recovery_point IS NULL) OR (checkpoint >= 1))),
    CONSTRAINT idempotency_key_check4 CHECK ((((octet_length(recovery_point) >= 1) AND (octet_length(recovery_point) <= 255)) AND (octet_length(recovery_data) <= 1048576))),
    CONSTRAINT idempotency_key_check5 CHECK (((request_route IS NULL) = (request_data IS NULL))),
    CONSTRAINT idempotency_key_check6 CHECK ((((octet_length(request_route) >= 1) AND (octet_length(request_route) <= 255)) AND (octet_length(request_data) <= 262144))),
    CONSTRAINT idempotency_key_check7 CHECK (((status <> 'completed'::text) OR (request_route IS NULL))),
    CONSTRAINT idempotency_key_check8 CHECK ((isfinite(claimed_at) AND isfinite(lease_until) AND isfinite(created_at) AND isfinite(expires_at))),
    CONSTRAINT idempotency_key_check9 CHECK ((num_nulls(response_code, response_headers, response_body) =
CASE status
    WHEN 'completed'::text THEN 0
    ELSE 3
END)),
    CONSTRAINT idempotency_key_checkpoint_check CHECK ((checkpoint >= 0)),
    CONSTRAINT idempotency_key_ended_at_check CHECK (isfinite(ended_at)),
    CONSTRAINT idempotency_key_fingerprint_check CHECK ((octet_length(fingerprint) = 33)),
    CONSTRAINT idempotency_key_key_check CHECK (((octet_length(key) >= 1) AND (octet_length(key) <= 255))),
    CONSTRAINT idempotency_key_response_code_check CHECK (((response_code >= 200) AND (response_code <= 599))),
    CONSTRAINT idempotency_key_scope_check CHECK (((octet_length(scope) >= 1) AND (octet_length(scope) <= 1024))),
    CONSTRAINT idempotency_key_status_check CHECK ((status = ANY (ARRAY['in_progress'::text, 'completed'::text, 'failed'::text]))),
    CONSTRAINT idempotency_key_token_check CHECK ((token >= 1)),
    CONSTRAINT idempotency_key_version_check CHECK ((version >= 1))
)
WITH (fillfactor='35', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_analyze_scale_factor='0.05', autovacuum_vacuum_cost_delay='1');
CREATE TABLE public.idempotency_key_decision (
    scope text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    operation uuid NOT NULL,
    token bigint NOT NULL,
    decision text NOT NULL COLLATE pg_catalog."C",
    decided_by text NOT NULL,
    reason text NOT NULL,
    decided_at timestamp with time zone NOT NULL,
    CONSTRAINT idempotency_key_decision_decided_by_check CHECK (((octet_length(decided_by) >= 1) AND (octet_length(decided_by) <= 255))),
    CONSTRAINT idempotency_key_decision_decision_check CHECK ((decision = ANY (ARRAY['completed'::text, 'not_done'::text, 'resumed'::text]))),
    CONSTRAINT idempotency_key_decision_reason_check CHECK (((octet_length(reason) >= 1) AND (octet_length(reason) <= 1024)))
);
CREATE TABLE public.idempotency_key_inbox (
    consumer text NOT NULL COLLATE pg_catalog."C",
    event text NOT NULL COLLATE pg_catalog."C",
    received_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    CONSTRAINT idempotency_key_inbox_check CHECK ((isfinite(received_at) AND isfinite(expires_at))),
    CONSTRAINT idempotency_key_inbox_consumer_check CHECK (((octet_length(consumer) >= 1) AND (octet_length(consumer) <= 255))),
    CONSTRAINT idempotency_key_inbox_event_check CHECK (((octet_length(event) >= 1) AND (octet_length(event) <= 255)))
)
WITH (autovacuum_vacuum_scale_factor='0.05', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.1', autovacuum_analyze_scale_factor='0.1', autovacuum_vacuum_cost_delay='1');
CREATE TABLE public.idempotency_key_late (
    id integer NOT NULL,
    looked_until timestamp with time zone NOT NULL,
    written_by xid8 NOT NULL,
    written_at timestamp with time zone NOT NULL,
    CONSTRAINT idempotency_key_late_id_check CHECK ((id = 1))
);
CREATE TABLE public.idempotency_key_migration (
    version integer NOT NULL,
    oldest_code integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE public.idempotency_key_outbox (
    id uuid NOT NULL,
    seq bigint NOT NULL,
    operation uuid,
    topic text NOT NULL COLLATE pg_catalog."C",
    order_key text COLLATE pg_catalog."C",
    content_type text NOT NULL COLLATE pg_catalog."C",
    headers bytea NOT NULL,
    payload bytea NOT NULL,
    created_at timestamp with time zone NOT NULL,
    due_at timestamp with time zone NOT NULL,
    token uuid,
    tries integer DEFAULT 0 NOT NULL,
    published_at timestamp with time zone,
    expires_at timestamp with time zone,
    dead_at timestamp with time zone,
    error text,
    CONSTRAINT idempotency_key_outbox_check CHECK ((isfinite(created_at) AND isfinite(due_at) AND isfinite(published_at) AND isfinite(expires_at))),
    CONSTRAINT idempotency_key_outbox_check1 CHECK (((published_at IS NULL) = (expires_at IS NULL))),
    CONSTRAINT idempotency_key_outbox_check2 CHECK (((published_at IS NULL) OR (dead_at IS NULL))),
    CONSTRAINT idempotency_key_outbox_check3 CHECK (((token IS NULL) OR ((published_at IS NULL) AND (dead_at IS NULL)))),
    CONSTRAINT idempotency_key_outbox_content_type_check CHECK (((octet_length(content_type) >= 1) AND (octet_length(content_type) <= 255))),
    CONSTRAINT idempotency_key_outbox_error_check CHECK ((octet_length(error) <= 1024)),
    CONSTRAINT idempotency_key_outbox_order_key_check CHECK (((octet_length(order_key) >= 1) AND (octet_length(order_key) <= 255))),
    CONSTRAINT idempotency_key_outbox_payload_check CHECK ((octet_length(payload) <= 1048576)),
    CONSTRAINT idempotency_key_outbox_topic_check CHECK (((octet_length(topic) >= 1) AND (octet_length(topic) <= 255))),
    CONSTRAINT idempotency_key_outbox_tries_check CHECK ((tries >= 0))
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_analyze_scale_factor='0.02', autovacuum_vacuum_cost_delay='0');
INSERT INTO public.dumped VALUES ('2026-12-25 05:03:09.048203+00');
INSERT INTO public.idem_intent VALUES ('unsent', '01a2ab94-daec-7671-92c7-07ad3c027ba8', 1, 0, '\x0106756e73656e742430316132616239342d646165632d373637312d393263372d3037616433633032376261380f6964656d706f74656e63792d6b6579262230316132616239342d646165632d373637312d393263372d3037616433633032376261382204504f53541f68747470733a2f2f73686f702e6578616d706c652f756e73656e743f613d31010c636f6e74656e742d747970650a746578742f706c61696e0800ff6120626f6f6ba0c89ce796098080cea6a532010000008080cea6a5328080cea6a532000000');
INSERT INTO public.idem_intent VALUES ('answered', '01a2ab94-daee-714d-aa10-5135f2a495c4', 3, 1728000000000, '\x0108616e7377657265642430316132616239342d646165652d373134642d616131302d3531333566326134393563340f6964656d706f74656e63792d6b6579262230316132616239342d646165652d373134642d616131302d3531333566326134393563342204504f53542168747470733a2f2f73686f702e6578616d706c652f616e7377657265643f613d31010c636f6e74656e742d747970650a746578742f706c61696e0800ff6120626f6f6ba0c89ce796098080cea6a5320301018080cea6a53201b7d2c4f5a9d7a8ac9f89bdd2f1a3d7b19142f4c8cb018080cea6a532b891d0a6a532a6a3d7e7f8aaffb3a1ff80e2cbe6c1b1b399010001c9013901000000136964656d706f74656e742d7265706c617965640000000566616c7365000000086c6f636174696f6e000000082f6f726465722f37066265666f7265');
INSERT INTO public.idem_intent VALUES ('broken', '01a2ab94-daf3-748e-9406-8802377e075a', 3, 0, '\x010662726f6b656e2430316132616239342d646166332d373438652d393430362d3838303233373765303735610f6964656d706f74656e63792d6b6579262230316132616239342d646166332d373438652d393430362d3838303233373765303735612204504f53541f68747470733a2f2f73686f702e6578616d706c652f62726f6b656e3f613d31010c636f6e74656e742d747970650a746578742f706c61696e0800ff6120626f6f6ba0c89ce796098080cea6a5320301018080cea6a53201b7d2c4f5a9d7a8ac9f89bdd2f1a3d7b19142fcc8cb018080cea6a5328080cea6a532000000');
INSERT INTO public.idem_intent VALUES ('killed', '01a2ab94-daf5-76aa-b682-75e52421f4fc', 2, 0, '\x01066b696c6c65642430316132616239342d646166352d373661612d623638322d3735653532343231663466630f6964656d706f74656e63792d6b6579262230316132616239342d646166352d373661612d623638322d3735653532343231663466632204504f53541f68747470733a2f2f73686f702e6578616d706c652f6b696c6c65643f613d31010c636f6e74656e742d747970650a746578742f706c61696e0800ff6120626f6f6ba0c89ce796098080cea6a5320201018080cea6a53201b7d2c4f5a9d7a8ac9f89bdd2f1a3d7b1914282c9cb018080cea6a532b891d0a6a532eed6f1b4b38490829bdb86e28db19b93f197020000');
INSERT INTO public.idempotency_key VALUES ('42', 'order-window-over', 'faf39b3f-f0b8-4a1d-ac43-3b0ec322dc33', 'f124611f-ab76-4e8d-9d30-3632be2c1daf', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 4, 3, '2026-12-23 22:23:08.782417+00', '2026-12-23 22:24:38.782417+00', '2026-12-24 22:21:58.794786+00', 'charge', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c226f70656e223a226b65796564227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-23 22:23:08.782417+00', NULL, '2026-12-24 22:24:38.782417+00', false, '31a0d84f');
INSERT INTO public.idempotency_key VALUES ('42', 'order-completed', 'c8b91db7-6f89-43c2-8347-de42214901a4', 'e27d918e-9a49-4288-8d58-c4855a15f9a5', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'completed', 8, 6, '2026-12-24 23:43:08.800298+00', '2026-12-24 23:44:38.800298+00', 'infinity', 'mail', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c22726573756c74223a226368617267655f356232366465227d2c7b226e616d65223a226d61696c222c22726573756c74223a226d61696c5f663635656635227d5d7d', NULL, NULL, 201, '\x010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e000000086c6f636174696f6e000000082f6f726465722f37', '\x5b372c226368617267655f356232366465222c226d61696c5f663635656635225d', '2026-12-24 23:43:08.800298+00', '2026-12-24 23:43:08.818319+00', '2026-12-25 23:44:38.800298+00', false, '20ad72de');
INSERT INTO public.idempotency_key VALUES ('42', 'order-failed', '65c35ef7-a110-4f80-9685-0a27cac5e48a', '09fb94be-b7f0-41ab-bee7-176ef796c222', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'failed', 2, 0, '2026-12-25 00:03:08.822466+00', '2026-12-25 00:04:38.822466+00', 'infinity', NULL, NULL, 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 00:03:08.822466+00', '2026-12-25 00:03:08.824978+00', '2026-12-26 00:03:08.824978+00', false, '5f305060');
INSERT INTO public.idempotency_key VALUES ('42', 'order-claimed', '4982cdf7-9b64-4b32-b850-dde628f9a003', 'c14e2607-ff63-469f-9b30-898cd1d590ec', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 1, 0, '2026-12-25 00:23:08.828374+00', '2026-12-25 00:24:38.828374+00', 'infinity', NULL, NULL, 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 00:23:08.828374+00', NULL, '2026-12-26 00:24:38.828374+00', false, '8f667e9d');
INSERT INTO public.idempotency_key VALUES ('42', 'order-after-step', '2e06cebe-6395-4ade-910e-b24631c29592', '807827a4-7fa5-4798-a3e3-8267db94a292', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 2, 1, '2026-12-25 00:43:08.831949+00', '2026-12-25 00:44:38.831949+00', 'infinity', 'reserve', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 00:43:08.831949+00', NULL, '2026-12-26 00:44:38.831949+00', false, '19011f48');
INSERT INTO public.idempotency_key VALUES ('42', 'order-in-charge', '8343f17a-3e97-4338-972e-92a30137c3b0', '920e4bf5-66f6-41f7-815a-f9bb838285f6', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 4, 3, '2026-12-25 01:03:08.850902+00', '2026-12-25 01:04:38.850902+00', '2026-12-26 01:01:58.857633+00', 'charge', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c226f70656e223a226b65796564227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 01:03:08.850902+00', NULL, '2026-12-26 01:04:38.850902+00', false, '684b5233');
INSERT INTO public.idempotency_key VALUES ('42', 'order-charge-timed-out', '79346d07-8e09-48df-b488-9af236970b57', 'a6c9f6cd-2f1a-490c-9571-7154c5f53767', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 5, 3, '2026-12-25 01:23:08.861339+00', '2026-12-25 01:23:08.869846+00', '2026-12-26 01:21:58.867773+00', 'charge', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c226f70656e223a226b65796564227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 01:23:08.861339+00', NULL, '2026-12-26 01:24:38.861339+00', false, 'f3a01a6c');
INSERT INTO public.idempotency_key VALUES ('42', 'order-charge-refused', 'a564cf83-b7ac-4974-af57-b12798e05e22', 'c85d8db7-e697-44c1-be2e-e887a0446367', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 6, 4, '2026-12-25 01:43:08.873236+00', '2026-12-25 01:43:08.882372+00', 'infinity', 'settled', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 01:43:08.873236+00', NULL, '2026-12-26 01:44:38.873236+00', false, '0d2edac7');
INSERT INTO public.idempotency_key VALUES ('42', 'order-in-doubt', '044a260e-87b8-49f7-a140-131b4e8fee2d', '09b105df-292b-48f6-a2b1-de8c4262d703', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 6, 5, '2026-12-25 02:03:08.885865+00', '2026-12-25 02:04:38.885865+00', '-infinity', 'mail', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c22726573756c74223a226368617267655f653831613738227d2c7b226e616d65223a226d61696c222c226f70656e223a226e65766572227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 02:03:08.885865+00', NULL, '2026-12-26 02:04:38.885865+00', false, 'ae61adc6');
INSERT INTO public.idempotency_key VALUES ('42', 'order-settled', 'ff6d48c8-b292-45d6-8c40-7a41e2370de5', '5fc6dc5c-784b-4f29-8661-88831211516e', 2, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 7, 6, '2026-12-25 02:23:08.897904+00', '2026-12-25 02:24:38.897904+00', 'infinity', 'settled', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c22726573756c74223a226368617267655f346637336535227d2c7b226e616d65223a226d61696c222c22726573756c74223a22666f756e64227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 02:23:08.897904+00', NULL, '2026-12-26 02:24:38.897904+00', true, '1c8244cb');
INSERT INTO public.idempotency_key VALUES ('42', 'order-settled-not-done', '7d8326b0-5cd5-4781-aa7a-14dc65cb2657', 'f8e1af84-9ba5-4b3e-b9f3-b10057bf78e9', 2, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 7, 6, '2026-12-25 02:43:08.910821+00', '2026-12-25 02:44:38.910821+00', 'infinity', 'settled', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c22726573756c74223a226368617267655f666464303561227d2c7b226e616d65223a226d61696c227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 02:43:08.910821+00', NULL, '2026-12-26 02:44:38.910821+00', true, '4fe118ed');
INSERT INTO public.idempotency_key VALUES ('42', 'order-before-commit', 'd01c921e-29bb-49f7-9c80-5c7b7c29611c', 'b89f982a-97a4-4be5-929c-50d20d4e9d43', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 7, 6, '2026-12-25 03:03:08.922427+00', '2026-12-25 03:04:38.922427+00', 'infinity', 'mail', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c22726573756c74223a226368617267655f303261666564227d2c7b226e616d65223a226d61696c222c22726573756c74223a226d61696c5f323031313337227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 03:03:08.922427+00', NULL, '2026-12-26 03:04:38.922427+00', false, '36ef7110');
INSERT INTO public.idempotency_key VALUES ('42', 'refund-completed', '637b426a-c524-4656-b966-e2926bedc2ed', 'beb03b42-692f-4484-8495-4fb3fe810dda', 1, '\x012f05a35f66eae38cb5bca5783246db91afecf492219b3e01694bd3fc7550565f', 'completed', 3, 1, '2026-12-25 03:23:08.935513+00', '2026-12-25 03:24:38.935513+00', '-infinity', 'handler', '\x7b2276223a312c22726f757465223a22504f5354202f726566756e64222c2265666665637473223a5b7b226e616d65223a2268616e646c6572222c226f70656e223a226e65766572227d5d7d', NULL, NULL, 200, '\x010000000c636f6e74656e742d74797065000000186170706c69636174696f6e2f6f637465742d73747265616d', '\x00ff6e6f2074657874', '2026-12-25 03:23:08.935513+00', '2026-12-25 03:23:08.938837+00', '2026-12-26 03:24:38.935513+00', false, 'ff37b22a');
INSERT INTO public.idempotency_key VALUES ('42', 'refund-answered', 'd49f0197-8acc-478f-a922-c355664ec7e8', '4d840e81-b84e-452b-99c9-e9e6f8546d8c', 2, '\x012f05a35f66eae38cb5bca5783246db91afecf492219b3e01694bd3fc7550565f', 'completed', 3, 1, '2026-12-25 04:23:08.953176+00', '2026-12-25 04:24:38.953176+00', 'infinity', 'handler', '\x7b2276223a312c22726f757465223a22504f5354202f726566756e64222c2265666665637473223a5b7b226e616d65223a2268616e646c6572222c226f70656e223a226e65766572227d5d7d', NULL, NULL, 200, '\x010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e', '\x22666f756e6422', '2026-12-25 04:23:08.953176+00', '2026-12-25 05:03:08.97881+00', '2026-12-26 05:03:08.97881+00', false, '60289d55');
INSERT INTO public.idempotency_key VALUES ('42', 'refund-not-done', '617dcab7-3e8e-45b4-be88-81f22d18910a', '11ad6b94-30eb-427d-9861-ad069cf4c22b', 2, '\x012f05a35f66eae38cb5bca5783246db91afecf492219b3e01694bd3fc7550565f', 'failed', 3, 1, '2026-12-25 04:43:08.958076+00', '2026-12-25 04:44:38.958076+00', 'infinity', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '2026-12-25 04:43:08.958076+00', '2026-12-25 05:03:08.980249+00', '2026-12-26 05:03:08.980249+00', false, '9170833a');
INSERT INTO public.idempotency_key VALUES ('42', 'refund-declined', '17efd6f9-4fd1-46bb-bdd4-870a4ff8e44a', '3338c5d9-c3b8-482c-8844-f87f38987539', 1, '\x012f05a35f66eae38cb5bca5783246db91afecf492219b3e01694bd3fc7550565f', 'completed', 3, 1, '2026-12-25 03:43:08.942426+00', '2026-12-25 03:44:38.942426+00', '-infinity', 'handler', '\x7b2276223a312c22726f757465223a22504f5354202f726566756e64222c2265666665637473223a5b7b226e616d65223a2268616e646c6572222c226f70656e223a226e65766572227d5d7d', NULL, NULL, 402, '\x010000000c636f6e74656e742d74797065000000186170706c69636174696f6e2f6f637465742d73747265616d', '\x6465636c696e6564', '2026-12-25 03:43:08.942426+00', '2026-12-25 03:43:08.945021+00', '2026-12-26 03:44:38.942426+00', false, 'e7d18f71');
INSERT INTO public.idempotency_key VALUES ('42', 'refund-in-doubt', 'e1556194-fc80-4e14-8303-fdb541020144', '7d2bcdf6-6795-42a8-972b-4b095f172c38', 1, '\x012f05a35f66eae38cb5bca5783246db91afecf492219b3e01694bd3fc7550565f', 'in_progress', 2, 1, '2026-12-25 04:03:08.948345+00', '2026-12-25 04:04:38.948345+00', '-infinity', 'handler', '\x7b2276223a312c22726f757465223a22504f5354202f726566756e64222c2265666665637473223a5b7b226e616d65223a2268616e646c6572222c226f70656e223a226e65766572227d5d7d', NULL, NULL, NULL, NULL, NULL, '2026-12-25 04:03:08.948345+00', NULL, '2026-12-26 04:04:38.948345+00', false, '8684458a');
INSERT INTO public.idempotency_key VALUES ('42', 'order-running', 'b722cd34-61c7-499b-a56a-e4266a1bece4', 'cc2a1464-d5ab-46bb-98d4-1b7b71502a85', 1, '\x01737a9fd84557bfbb71af11cb423f0e50b5ccd2e9afa2be999a30c55d2918a0a3', 'in_progress', 4, 3, '2026-12-25 05:03:08.962827+00', '2026-12-25 06:03:08.97124+00', '2026-12-26 05:01:58.969985+00', 'charge', '\x7b2276223a312c22726f757465223a22504f5354202f6f72646572222c2265666665637473223a5b7b226e616d65223a2272657365727665222c22726573756c74223a377d2c7b226e616d65223a2271756f7465222c22726573756c74223a6e756c6c7d2c7b226e616d65223a22636861726765222c226f70656e223a226b65796564227d5d7d', 'order', '\x0100000004504f53540000000e2f6f726465723f623d3226613d31000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', NULL, NULL, NULL, '2026-12-25 05:03:08.962827+00', NULL, '2026-12-26 05:04:38.962827+00', false, 'e0d73b4f');
INSERT INTO public.idempotency_key_decision VALUES ('42', 'order-settled', 'ff6d48c8-b292-45d6-8c40-7a41e2370de5', 1, 'resumed', 'operator', 'compared with the provider''s list', '2026-12-25 05:03:08.975561+00');
INSERT INTO public.idempotency_key_decision VALUES ('42', 'order-settled-not-done', '7d8326b0-5cd5-4781-aa7a-14dc65cb2657', 1, 'resumed', 'operator', 'compared with the provider''s list', '2026-12-25 05:03:08.977488+00');
INSERT INTO public.idempotency_key_decision VALUES ('42', 'refund-answered', 'd49f0197-8acc-478f-a922-c355664ec7e8', 1, 'completed', 'operator', 'compared with the provider''s list', '2026-12-25 05:03:08.97881+00');
INSERT INTO public.idempotency_key_decision VALUES ('42', 'refund-not-done', '617dcab7-3e8e-45b4-be88-81f22d18910a', 1, 'not_done', 'operator', 'compared with the provider''s list', '2026-12-25 05:03:08.980249+00');
INSERT INTO public.idempotency_key_inbox VALUES ('shipping', 'published', '2026-12-25 05:03:08.739444+00', '2027-01-08 05:03:08.739444+00');
INSERT INTO public.idempotency_key_inbox VALUES ('shipping', 'dead', '2026-12-25 05:03:08.754401+00', '2027-01-08 05:03:08.754401+00');
INSERT INTO public.idempotency_key_inbox VALUES ('shipping', 'failed', '2026-12-25 05:03:08.761852+00', '2027-01-08 05:03:08.761852+00');
INSERT INTO public.idempotency_key_inbox VALUES ('shipping', 'claimed', '2026-12-25 05:03:08.772788+00', '2027-01-08 05:03:08.772788+00');
INSERT INTO public.idempotency_key_late VALUES (1, '2026-12-23 22:22:07.701364+00', '833', '2026-12-25 05:03:08.984103+00');
INSERT INTO public.idempotency_key_migration VALUES (1, 1, '2026-12-25 05:03:08.701364+00');
INSERT INTO public.idempotency_key_outbox VALUES ('34dc277d-ed47-4d16-9075-4e59bb6e6c38', 1798174988743395, NULL, 'published', NULL, 'application/octet-stream', '\x0100000005747261636500000003742d30', '\x00ff', '2026-12-25 05:03:08.743394+00', '2026-12-25 05:04:08.74996+00', NULL, 1, '2026-12-25 05:03:08.752028+00', '2026-12-26 05:03:08.752028+00', NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('30d0c98c-8be3-4afe-8c31-a954944b20a4', 1798174988755340, NULL, 'dead', NULL, 'application/octet-stream', '\x0100000005747261636500000003742d30', '\x00ff', '2026-12-25 05:03:08.755339+00', '2026-12-25 05:03:09.759305+00', NULL, 1, NULL, NULL, '2026-12-25 05:03:08.759305+00', 'topic must be one with a stream');
INSERT INTO public.idempotency_key_outbox VALUES ('4f1e064a-35a8-43a8-800a-64b9e3b2e4ff', 1798174988762882, NULL, 'failed', NULL, 'application/octet-stream', '\x0100000005747261636500000003742d30', '\x00ff', '2026-12-25 05:03:08.762881+00', '2026-12-25 05:03:09.764958+00', NULL, 0, NULL, NULL, NULL, 'the broker is down');
INSERT INTO public.idempotency_key_outbox VALUES ('10a4ef5f-405e-499c-95a1-2ad45b80fc20', 1798174988776146, NULL, 'claimed', NULL, 'application/octet-stream', '\x0100000005747261636500000003742d30', '\x00ff', '2026-12-25 05:03:08.776145+00', '2026-12-25 05:04:08.777646+00', '29709f6a-a33d-4ee9-8243-135ce1f9e4e2', 1, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('6e9fbf82-48e7-8b7e-ac6a-cf3d35e3d167', 1798174988787946, 'faf39b3f-f0b8-4a1d-ac43-3b0ec322dc33', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d77696e646f772d6f76657222', '2026-12-25 05:03:08.787945+00', '2026-12-25 05:03:08.787945+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('a82a5e0c-a8b0-8348-81d0-7906bb5111a9', 1798174988804637, 'c8b91db7-6f89-43c2-8347-de42214901a4', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d636f6d706c6574656422', '2026-12-25 05:03:08.804636+00', '2026-12-25 05:03:08.804636+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('160d1df0-d7d6-818f-b77e-d5c443e393df', 1798174988815001, 'c8b91db7-6f89-43c2-8347-de42214901a4', 'placed', 'order-completed', 'application/json', '\x0100000005747261636500000003742d31', '\x7b226974656d223a202242c3bc63686572222c202263656e7473223a20313235307d', '2026-12-25 05:03:08.815+00', '2026-12-25 05:03:08.815+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('9ff3e4c2-deb3-8a97-8e5c-538681137d25', 1798174988816325, 'c8b91db7-6f89-43c2-8347-de42214901a4', 'placed', 'order-completed', 'application/json', '\x01', '\x226368617267655f35623236646522', '2026-12-25 05:03:08.816324+00', '2026-12-25 05:03:08.816324+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('e1c9b224-ab6a-8b90-85e7-50e67742dbca', 1798174988844605, '2e06cebe-6395-4ade-910e-b24631c29592', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d61667465722d7374657022', '2026-12-25 05:03:08.844604+00', '2026-12-25 05:03:08.844604+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('fb8910a4-c8db-87fd-8d4d-bc2e789fb00f', 1798174988853672, '8343f17a-3e97-4338-972e-92a30137c3b0', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d696e2d63686172676522', '2026-12-25 05:03:08.853671+00', '2026-12-25 05:03:08.853671+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('77c12b94-0674-81ce-b0f0-155f827a41b5', 1798174988864196, '79346d07-8e09-48df-b488-9af236970b57', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d6368617267652d74696d65642d6f757422', '2026-12-25 05:03:08.864195+00', '2026-12-25 05:03:08.864195+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('40d2e93b-2ff1-8066-9acd-aaefe6e7cdec', 1798174988876209, 'a564cf83-b7ac-4974-af57-b12798e05e22', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d6368617267652d7265667573656422', '2026-12-25 05:03:08.876208+00', '2026-12-25 05:03:08.876208+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('be722f0e-b9b8-8ae1-a32a-ca49c94c0671', 1798174988888693, '044a260e-87b8-49f7-a140-131b4e8fee2d', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d696e2d646f75627422', '2026-12-25 05:03:08.888692+00', '2026-12-25 05:03:08.888692+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('447d38fd-a840-8bf1-8965-4d3b3556fcf5', 1798174988901196, 'ff6d48c8-b292-45d6-8c40-7a41e2370de5', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d736574746c656422', '2026-12-25 05:03:08.901195+00', '2026-12-25 05:03:08.901195+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('e9a17145-cb79-8653-9bef-cf772632cd7f', 1798174988913849, '7d8326b0-5cd5-4781-aa7a-14dc65cb2657', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d736574746c65642d6e6f742d646f6e6522', '2026-12-25 05:03:08.913848+00', '2026-12-25 05:03:08.913848+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('bbf51b72-364c-8ef6-a434-e2b5c10baf55', 1798174988925416, 'd01c921e-29bb-49f7-9c80-5c7b7c29611c', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d6265666f72652d636f6d6d697422', '2026-12-25 05:03:08.925415+00', '2026-12-25 05:03:08.925415+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox VALUES ('113a08ee-5abd-80f1-a5e0-f2c18f53e867', 1798174988965812, 'b722cd34-61c7-499b-a56a-e4266a1bece4', 'reserved', NULL, 'application/json', '\x01', '\x226f726465722d72756e6e696e6722', '2026-12-25 05:03:08.965811+00', '2026-12-25 05:03:08.965811+00', NULL, 0, NULL, NULL, NULL, NULL);
ALTER TABLE ONLY public.idem_intent
    ADD CONSTRAINT idem_intent_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.idempotency_key_decision
    ADD CONSTRAINT idempotency_key_decision_pkey PRIMARY KEY (scope, key, operation, token);
ALTER TABLE ONLY public.idempotency_key_inbox
    ADD CONSTRAINT idempotency_key_inbox_pkey PRIMARY KEY (consumer, event);
ALTER TABLE ONLY public.idempotency_key_late
    ADD CONSTRAINT idempotency_key_late_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.idempotency_key_migration
    ADD CONSTRAINT idempotency_key_migration_pkey PRIMARY KEY (version);
ALTER TABLE ONLY public.idempotency_key_outbox
    ADD CONSTRAINT idempotency_key_outbox_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.idempotency_key
    ADD CONSTRAINT idempotency_key_pkey PRIMARY KEY (scope, key) INCLUDE (name, operation);
CREATE INDEX idem_intent_answered_at ON public.idem_intent USING btree (answered_at, name);
CREATE INDEX idempotency_key_created_at_idx ON public.idempotency_key USING btree (created_at);
CREATE INDEX idempotency_key_created_at_idx1 ON public.idempotency_key USING btree (created_at) WHERE is_late;
CREATE INDEX idempotency_key_expires_at_idx ON public.idempotency_key USING btree (expires_at);
CREATE INDEX idempotency_key_inbox_expires_at_idx ON public.idempotency_key_inbox USING btree (expires_at);
CREATE INDEX idempotency_key_outbox_created_at_idx ON public.idempotency_key_outbox USING btree (created_at) WHERE ((published_at IS NULL) AND (dead_at IS NULL));
CREATE INDEX idempotency_key_outbox_dead_at_idx ON public.idempotency_key_outbox USING btree (dead_at) WHERE (dead_at IS NOT NULL);
CREATE INDEX idempotency_key_outbox_due_at_seq_id_idx ON public.idempotency_key_outbox USING btree (due_at, seq, id) WHERE ((published_at IS NULL) AND (dead_at IS NULL));
CREATE INDEX idempotency_key_outbox_expires_at_idx ON public.idempotency_key_outbox USING btree (expires_at) WHERE (published_at IS NOT NULL);
CREATE INDEX idempotency_key_outbox_order_key_seq_id_idx ON public.idempotency_key_outbox USING btree (order_key, seq, id) WHERE ((published_at IS NULL) AND (order_key IS NOT NULL));
