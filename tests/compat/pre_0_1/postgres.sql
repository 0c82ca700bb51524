CREATE TABLE public.idem_intent (
    name text NOT NULL,
    key text NOT NULL,
    version bigint NOT NULL,
    answered boolean NOT NULL,
    noted_at bigint NOT NULL,
    sent_until bigint NOT NULL,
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
    locked_at timestamp with time zone NOT NULL,
    lease_until timestamp with time zone NOT NULL,
    rerun_until timestamp with time zone NOT NULL,
    recovery_point text COLLATE pg_catalog."C",
    recovery_data bytea,
    response_code smallint,
    response_headers bytea,
    response_body bytea,
    created_at timestamp with time zone NOT NULL,
    ended_at timestamp with time zone,
    expires_at timestamp with time zone NOT NULL,
    request_route text COLLATE pg_catalog."C",
    request_data bytea,
    CONSTRAINT idempotency_key_check CHECK (((status = 'in_progress'::text) = (ended_at IS NULL))),
    CONSTRAINT idempotency_key_check1 CHECK (((recovery_point IS NULL) = (recovery_data IS NULL))),
    CONSTRAINT idempotency_key_check2 CHECK (((recovery_point IS NULL) OR (checkpoint >= 1))),
    CONSTRAINT idempotency_key_check3 CHECK ((((octet_length(recovery_point) >= 1) AND (octet_length(recovery_point) <= 255)) AND (octet_length(recovery_data) <= 1048576))),
    CONSTRAINT idempotency_key_check4 CHECK ((isfinite(locked_at) AND isfinite(lease_until) AND isfinite(created_at) AND isfinite(expires_at))),
    CONSTRAINT idempotency_key_check5 CHECK ((num_nulls(response_code, response_headers, response_body) =
CASE status
    WHEN 'completed'::text THEN 0
    ELSE 3
END)),
    CONSTRAINT idempotency_key_check6 CHECK (((status <> 'failed'::text) OR (rerun_until = 'infinity'::timestamp with time zone))),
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
WITH (fillfactor='45', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_analyze_scale_factor='0.05', autovacuum_vacuum_cost_delay='1');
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
CREATE TABLE public.idempotency_key_migration (
    version integer NOT NULL,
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
    parked_at timestamp with time zone,
    error text,
    CONSTRAINT idempotency_key_outbox_check CHECK ((isfinite(created_at) AND isfinite(due_at) AND isfinite(published_at) AND isfinite(expires_at))),
    CONSTRAINT idempotency_key_outbox_check1 CHECK (((published_at IS NULL) = (expires_at IS NULL))),
    CONSTRAINT idempotency_key_outbox_check2 CHECK (((published_at IS NULL) OR (parked_at IS NULL))),
    CONSTRAINT idempotency_key_outbox_check3 CHECK (((token IS NULL) OR ((published_at IS NULL) AND (parked_at IS NULL)))),
    CONSTRAINT idempotency_key_outbox_content_type_check CHECK (((octet_length(content_type) >= 1) AND (octet_length(content_type) <= 255))),
    CONSTRAINT idempotency_key_outbox_error_check CHECK ((octet_length(error) <= 1024)),
    CONSTRAINT idempotency_key_outbox_order_key_check CHECK (((octet_length(order_key) >= 1) AND (octet_length(order_key) <= 255))),
    CONSTRAINT idempotency_key_outbox_payload_check CHECK ((octet_length(payload) <= 1048576)),
    CONSTRAINT idempotency_key_outbox_topic_check CHECK (((octet_length(topic) >= 1) AND (octet_length(topic) <= 255))),
    CONSTRAINT idempotency_key_outbox_tries_check CHECK ((tries >= 0))
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_analyze_scale_factor='0.02', autovacuum_vacuum_cost_delay='0');
ALTER TABLE public.idempotency_key_outbox ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.idempotency_key_outbox_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.idem_intent VALUES ('answered', '01a2ab9c-0ae3-715b-aed7-c007684d318c', 3, true, 1798175460082, 1798261560069, '\x0108616e7377657265642430316132616239632d306165332d373135622d616564372d63303037363834643331386304504f53541968747470733a2f2f616e7377657265642e6578616d706c652f0106782d6e6f7465013108616e737765726564a0908729e295f0dcaa34030101e595f0dcaa34f295f0dcaa349da7f2dcaa3496fd9194abced8f9b1f9ba92e8f9dbc38dae0101c9011301000000086c6f636174696f6e000000022f370c666972737420616e73776572');
INSERT INTO public.idem_intent VALUES ('bare', '01a2ab9c-0af5-7365-8ff4-932604c562d2', 3, false, 1798175460088, 1798261560087, '\x0104626172652430316132616239632d306166352d373336352d386666342d39333236303463353632643204504f53541568747470733a2f2f626172652e6578616d706c652f0106782d6e6f746501310462617265a0908729f495f0dcaa34030101f795f0dcaa34f895f0dcaa34f895f0dcaa340000');
INSERT INTO public.idem_intent VALUES ('quoted', '01a2ab9c-0aff-70cf-a715-53a9de17df2e', 3, false, 1798175460098, 1798261560096, '\x010671756f7465642430316132616239632d306166662d373063662d613731352d35336139646531376466326504504f53541768747470733a2f2f71756f7465642e6578616d706c652f0106782d6e6f746501310671756f746564a0908729fe95f0dcaa340301018096f0dcaa348296f0dcaa348296f0dcaa340000');
INSERT INTO public.idem_intent VALUES ('unsent', '01a2ab9c-0b05-741e-86b0-a1dcea4d7f3c', 1, false, 1798175460100, 9223372036854775807, '\x0106756e73656e742430316132616239632d306230352d373431652d383662302d61316463656134643766336304504f53541768747470733a2f2f756e73656e742e6578616d706c652f0106782d6e6f7465013106756e73656e74a09087298496f0dcaa340100008496f0dcaa348496f0dcaa340000');
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'quoted "key"', 'd1370216-54d6-4344-815b-1caf1d81fc99', '2d68257d-43c4-4d5b-9bc6-42d758f320b6', 1, '\x0145131a4476461047fc31a525fce75de65099fe3d72183348c6ba09aa90b09a4b', 'completed', 4, 2, '2026-12-25 05:10:59.807433+00', '2026-12-25 05:12:29.807433+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a223763393265643138346132383635393062616162353364316161363530393931227d5d7d', 201, '\x01000000086c6f636174696f6e000000203763393265643138346132383635393062616162353364316161363530393931', '\x74657874', '2026-12-25 05:10:59.807433+00', '2026-12-25 05:10:59.815077+00', '2026-12-26 05:12:29.807433+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'json', 'e5663337-6da1-4f65-8ff8-25e237ee37f6', '8a949d77-1ad4-4d6a-b99e-42aa116fcead', 1, '\x0167e3f485da8568ee0469673b70e293a1911b8214ca3d5e3bc01ff047fc1da340', 'completed', 4, 2, '2026-12-25 05:10:59.738637+00', '2026-12-25 05:12:29.738637+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a226163666334346536643462653563656434373736303839316438623062353235227d5d7d', 201, '\x01000000086c6f636174696f6e000000206163666334346536643462653563656434373736303839316438623062353235', '\x7b227a223a205b312e35302c202d302c203145332c206e756c6c5d2c202261223a20225a6f5c75303065625c6e5c75303031665c75303037662f227d', '2026-12-25 05:10:59.738637+00', '2026-12-25 05:10:59.78123+00', '2026-12-26 05:12:29.738637+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'peppered', '0918d248-1ace-4b5f-8b8f-0c924ed6b197', 'ccfd7654-5b93-4cb5-8fea-b01fc2c93b59', 1, '\x01ab8e3ea39e7338f812a027d2a918afa6e757ad3d4e842409e5c014d36db52732', 'completed', 4, 2, '2026-12-25 05:10:59.834766+00', '2026-12-25 05:12:29.834766+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a226331656664383365343231353265346165633461333231376431366564663132227d5d7d', 201, '\x01000000086c6f636174696f6e000000206331656664383365343231353265346165633461333231376431366564663132', '\x31', '2026-12-25 05:10:59.834766+00', '2026-12-25 05:10:59.839485+00', '2026-12-26 05:12:29.834766+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'form', '316dd1f0-ab1e-4b84-88de-f9a32fa8b6db', '48e11389-4469-4f9e-97b4-02e4b04c20a2', 1, '\x011d0de66082689222eec586edd54696862d67772d922b9f28edb6d7988e5f616e', 'completed', 4, 2, '2026-12-25 05:10:59.789463+00', '2026-12-25 05:12:29.789463+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a223230613035646465383539646235623434363135643032386335346131373337227d5d7d', 201, '\x01000000086c6f636174696f6e000000203230613035646465383539646235623434363135643032386335346131373337', '\x623d782b7926613d3126613d30267461675b5d3d32267461675b5d3d3126666c6167', '2026-12-25 05:10:59.789463+00', '2026-12-25 05:10:59.80136+00', '2026-12-26 05:12:29.789463+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'multipart', 'e149b24e-3efa-4d27-a566-3a077170832b', 'dd46d5bb-c1fc-4306-8bda-efcee8dc2d66', 1, '\x018162f5d1018d65aba661d824fcf7d64ca606e19e3c99aa1b0355d9c7bde527a1', 'completed', 4, 2, '2026-12-25 05:10:59.850394+00', '2026-12-25 05:12:29.850394+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a226133353231326231323334633437393338646266653437646534376663346536227d5d7d', 201, '\x01000000086c6f636174696f6e000000206133353231326231323334633437393338646266653437646534376663346536', '\x2d2d780d0a0d0a66696c650d0a2d2d782d2d', '2026-12-25 05:10:59.850394+00', '2026-12-25 05:10:59.858744+00', '2026-12-26 05:12:29.850394+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'no-json', '91efa368-e3da-4158-bbbc-5c81582595c1', '466fd5c9-2286-4075-a129-875f7c6789a1', 1, '\x01bdcbdb2969231b8f81f538b54b444818212481b4d24d9c2037d4d6987145cffd', 'completed', 4, 2, '2026-12-25 05:10:59.822511+00', '2026-12-25 05:12:29.822511+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a226264313136386232336264343664636339666237623339383334373836393339227d5d7d', 201, '\x01000000086c6f636174696f6e000000206264313136386232336264343664636339666237623339383334373836393339', '\x7b2261223a312c2261223a327d', '2026-12-25 05:10:59.822511+00', '2026-12-25 05:10:59.82941+00', '2026-12-26 05:12:29.822511+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('42', 'plain', 'e6be4a44-fd6f-490f-8b1a-6dc0128b09ee', 'b5b23a5e-4e8b-47a6-bae9-9bbd5ab4c17d', 1, '\x018411d46a31ab94559fa321085c2bc37f2a0777a5af1727c527975254f551f0e3', 'completed', 3, 1, '2026-12-25 05:10:59.842517+00', '2026-12-25 05:12:29.842517+00', '-infinity', 'handler', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a2268616e646c6572222c226f70656e223a226e65766572227d5d7d', 200, '\x010000000c636f6e74656e742d7479706500000019746578742f706c61696e3b20636861727365743d7574662d38', '\x32', '2026-12-25 05:10:59.842517+00', '2026-12-25 05:10:59.84768+00', '2026-12-26 05:12:29.842517+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'json-as-form', 'f567692b-8aa2-4722-bdfc-202c232a571d', 'c2e92f24-7eec-4fc1-97d4-60735f8b5bbf', 1, '\x0130b5badfd787394111f5de2c49a5ed3c15a6a6ff2cb876d0c921339a526897df', 'completed', 4, 2, '2026-12-25 05:10:59.863484+00', '2026-12-25 05:12:29.863484+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a223938333030646630316662616134663031336438366263306364313033383338227d5d7d', 201, '\x01000000086c6f636174696f6e000000203938333030646630316662616134663031336438366263306364313033383338', '\x7b2261223a22312b31227d', '2026-12-25 05:10:59.863484+00', '2026-12-25 05:10:59.870472+00', '2026-12-26 05:12:29.863484+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'in-call', 'b5d6ac99-9fe1-46df-bd35-9e665663984e', 'feaa4e80-7e6f-46c4-99b9-11cc19c66f58', 1, '\x01d34e2cbf0e7cd5216c9a68860f644bfbfcb84a53760aae76cfa1ff63cd9de054', 'in_progress', 3, 1, '2026-12-25 05:10:59.911842+00', '2026-12-25 05:10:59.916259+00', '2026-12-26 05:09:49.913571+00', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c226f70656e223a226b65796564227d5d7d', NULL, NULL, NULL, '2026-12-25 05:10:59.911842+00', NULL, '2026-12-26 05:12:29.911842+00', 'charges', '\x0100000004504f5354000000082f63686172676573000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e34');
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'in-call-list', 'fbd1696c-b346-42c7-ac13-6596423c1cbe', '7aeb01c2-b702-4883-bcc8-7dea86c86611', 1, '\x01add12aaee37992b48adda85768c20593c08657daa0cefeacedc2cdd9c4b6e282', 'in_progress', 3, 1, '2026-12-25 05:10:59.919093+00', '2026-12-25 05:10:59.922755+00', '2026-12-26 05:09:49.920546+00', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c226f70656e223a226b65796564227d5d7d', NULL, NULL, NULL, '2026-12-25 05:10:59.919093+00', NULL, '2026-12-26 05:12:29.919093+00', 'charges', '\x0100000004504f5354000000082f63686172676573000000010000000c636f6e74656e742d74797065000000216170706c69636174696f6e2f782d7777772d666f726d2d75726c656e636f6465646974656d5b5d5b736b755d3d62266974656d5b5d5b70726963655d3d32');
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'after-call', '77c24120-48dc-40c7-bea7-202ee8bed8aa', '79be6a48-d4e5-45c1-84d6-c820b740ceb7', 1, '\x01adbcc5e8148ed10997f52a5a587aa57b99b245bd0c68dae44bbfb064d837f221', 'in_progress', 4, 2, '2026-12-25 05:10:59.933049+00', '2026-12-25 05:10:59.944275+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a226662336232353838663732356166646162373064393761616666316638393832227d5d7d', NULL, NULL, NULL, '2026-12-25 05:10:59.933049+00', NULL, '2026-12-26 05:12:29.933049+00', 'charges', '\x0100000004504f5354000000082f63686172676573000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e36');
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'list', '90e9c8aa-3592-48c3-b23d-34ca766ea9c2', '6ba0b0a7-8ef4-418e-9a66-4ee54b34154a', 1, '\x019c0283798062b47cb7028c39dc5b954beb205a9cd6d3aef3df8c6c1987cf246d', 'completed', 4, 2, '2026-12-25 05:10:59.881574+00', '2026-12-25 05:12:29.881574+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a223564366538616436313735343566343761626136633862386665656236366366227d5d7d', 201, '\x01000000086c6f636174696f6e000000203564366538616436313735343566343761626136633862386665656236366366', '\x6974656d5b5d5b736b755d3d61266974656d5b5d5b70726963655d3d31', '2026-12-25 05:10:59.881574+00', '2026-12-25 05:10:59.889109+00', '2026-12-26 05:12:29.881574+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'utf-16', 'ea704320-c7b5-4d78-b576-9edbb34fba8d', 'a40e66bb-2c8d-4009-a0f9-d541b682f45f', 1, '\x0165954b273b9f6f3e4628a3eca99f9a4d424e19aae21897a6aa22874723dd5b06', 'completed', 4, 2, '2026-12-25 05:10:59.902967+00', '2026-12-25 05:12:29.902967+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a226263343832323538643135363266366634656438363034323562633466356161227d5d7d', 201, '\x01000000086c6f636174696f6e000000206263343832323538643135363266366634656438363034323562633466356161', '\x5b7b2261223a7b225c7566623333223a31302c225c75643833645c7564653032223a5b7b7d5d7d7d5d', '2026-12-25 05:10:59.902967+00', '2026-12-25 05:10:59.909166+00', '2026-12-26 05:12:29.902967+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'escape', 'f8a16fb1-59cc-4e8d-944f-9c4a05d3726b', 'df04698a-3a4a-4ad8-b0bc-03a390589833', 1, '\x017805cb3fdf500f8c0b037ad4d54a4b8eaa2a635925eb6c4b8dcaaef9eedd8396', 'completed', 4, 2, '2026-12-25 05:10:59.893882+00', '2026-12-25 05:12:29.893882+00', 'infinity', 'charge', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765222c22726573756c74223a223761666433356430633335626230363832353865613262636361393665623537227d5d7d', 201, '\x01000000086c6f636174696f6e000000203761666433356430633335626230363832353865613262636361393665623537', '\x33', '2026-12-25 05:10:59.893882+00', '2026-12-25 05:10:59.899872+00', '2026-12-26 05:12:29.893882+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'before-call', '525e745e-98ec-474b-98f3-af0faf981327', 'e384fa5d-7eb7-4991-889b-07799b3ca234', 1, '\x015a24cb713230f1c003abc73c70be3ea0c94e95ed8cc6a7b7411e5e986a6d4f00', 'failed', 4, 2, '2026-12-25 05:10:59.925346+00', '2026-12-25 05:12:29.925346+00', 'infinity', 'settled', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a22636861726765227d5d7d', NULL, NULL, NULL, '2026-12-25 05:10:59.925346+00', '2026-12-25 05:10:59.930724+00', '2026-12-26 05:12:29.925346+00', 'charges', '\x0100000004504f5354000000082f63686172676573000000010000000c636f6e74656e742d74797065000000106170706c69636174696f6e2f6a736f6e35');
INSERT INTO public.idempotency_key VALUES ('4:Zoë1:7', 'payout', '86f0d73f-6b4b-4495-aa85-9ee0df17ed4c', 'af388258-725a-4d93-9e0b-79ac10053dcf', 1, '\x019cc72d374a3de85e3353ebd06670d27cf67111ab96bbbe58a4590da4bf2f981f', 'in_progress', 3, 2, '2026-12-25 05:10:59.946277+00', '2026-12-25 05:12:29.946277+00', '-infinity', 'note', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a227061796f7574222c226f70656e223a226e65766572227d2c7b226e616d65223a226e6f7465222c22726573756c74223a225c7530303030227d5d7d', NULL, NULL, NULL, '2026-12-25 05:10:59.946277+00', NULL, '2026-12-26 05:12:29.946277+00', NULL, NULL);
INSERT INTO public.idempotency_key VALUES ('42', 'lost', 'c84bb561-7ffe-461e-82dc-2fe0bebcea6f', '9b9c1bd9-d9cf-4d47-a74e-95fd9aa49a7a', 1, '\x017348fa37a6c55ebf069df18288bf6b3c0ba7ed33dd0c24871868f04d730d8200', 'in_progress', 2, 1, '2026-12-25 05:10:59.951739+00', '2026-12-25 05:12:29.951739+00', '-infinity', 'handler', '\x7b2276223a312c2265666665637473223a5b7b226e616d65223a2268616e646c6572222c226f70656e223a226e65766572227d5d7d', NULL, NULL, NULL, '2026-12-25 05:10:59.951739+00', NULL, '2026-12-26 05:12:29.951739+00', NULL, NULL);
INSERT INTO public.idempotency_key_inbox VALUES ('mailer', 'event 1', '2026-12-25 05:10:59.95937+00', '2027-01-08 05:10:59.95937+00');
INSERT INTO public.idempotency_key_migration VALUES (1, '2026-12-25 05:10:59.692582+00');
INSERT INTO public.idempotency_key_migration VALUES (2, '2026-12-25 05:10:59.692582+00');
INSERT INTO public.idempotency_key_migration VALUES (3, '2026-12-25 05:10:59.692582+00');
INSERT INTO public.idempotency_key_migration VALUES (4, '2026-12-25 05:10:59.692582+00');
INSERT INTO public.idempotency_key_outbox OVERRIDING SYSTEM VALUE VALUES ('8f1ce831-04b9-41ea-8ce5-9e3c86b62c4a', 2, NULL, 'published', 'order 1', 'application/json', '\x01000000057472616365000000097075626c6973686564', '\x227075626c697368656422', '2026-12-25 05:10:59.956699+00', '2026-12-25 05:11:59.965069+00', NULL, 1, '2026-12-25 05:10:59.968599+00', '2026-12-26 05:10:59.968599+00', NULL, NULL);
INSERT INTO public.idempotency_key_outbox OVERRIDING SYSTEM VALUE VALUES ('cd795fd4-075c-4c6e-8406-1e391a1cfa74', 3, NULL, 'dead', 'order 1', 'application/json', '\x010000000574726163650000000464656164', '\x226465616422', '2026-12-25 05:10:59.975809+00', '2026-12-25 05:11:00.988929+00', NULL, 1, NULL, NULL, '2026-12-25 05:10:59.988929+00', 'lost');
INSERT INTO public.idempotency_key_outbox OVERRIDING SYSTEM VALUE VALUES ('dd17c834-8087-4ae6-85ff-c68477300a52', 4, NULL, 'first', 'order 1', 'application/json', '\x01000000057472616365000000056669727374', '\x22666972737422', '2026-12-25 05:10:59.992293+00', '2026-12-25 05:10:59.992293+00', NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO public.idempotency_key_outbox OVERRIDING SYSTEM VALUE VALUES ('426ab7a1-8bc4-4a5a-9d1a-dc702ef694d0', 5, NULL, 'second', 'order 1', 'application/json', '\x01000000057472616365000000067365636f6e64', '\x227365636f6e6422', '2026-12-25 05:10:59.998531+00', '2026-12-25 05:10:59.998531+00', NULL, 0, NULL, NULL, NULL, NULL);
SELECT pg_catalog.setval('public.idempotency_key_outbox_seq_seq', 5, true);
ALTER TABLE ONLY public.idem_intent
    ADD CONSTRAINT idem_intent_pkey PRIMARY KEY (name);
ALTER TABLE public.idempotency_key
    ADD CONSTRAINT idempotency_key_check7 CHECK (((request_route IS NULL) = (request_data IS NULL))) NOT VALID;
ALTER TABLE public.idempotency_key
    ADD CONSTRAINT idempotency_key_check8 CHECK ((((octet_length(request_route) >= 1) AND (octet_length(request_route) <= 255)) AND (octet_length(request_data) <= 262144))) NOT VALID;
ALTER TABLE public.idempotency_key
    ADD CONSTRAINT idempotency_key_check9 CHECK (((status <> 'completed'::text) OR (request_route IS NULL))) NOT VALID;
ALTER TABLE ONLY public.idempotency_key_inbox
    ADD CONSTRAINT idempotency_key_inbox_pkey PRIMARY KEY (consumer, event);
ALTER TABLE ONLY public.idempotency_key_migration
    ADD CONSTRAINT idempotency_key_migration_pkey PRIMARY KEY (version);
ALTER TABLE ONLY public.idempotency_key_outbox
    ADD CONSTRAINT idempotency_key_outbox_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.idempotency_key
    ADD CONSTRAINT idempotency_key_pkey PRIMARY KEY (scope, key);
CREATE INDEX idem_intent_noted_at ON public.idem_intent USING btree (answered, noted_at);
CREATE INDEX idempotency_key_expires_at ON public.idempotency_key USING btree (expires_at);
CREATE INDEX idempotency_key_inbox_expires_at_idx ON public.idempotency_key_inbox USING btree (expires_at);
CREATE INDEX idempotency_key_outbox_created_at_idx ON public.idempotency_key_outbox USING btree (created_at) WHERE ((published_at IS NULL) AND (parked_at IS NULL));
CREATE INDEX idempotency_key_outbox_due_at_seq_idx ON public.idempotency_key_outbox USING btree (due_at, seq) WHERE ((published_at IS NULL) AND (parked_at IS NULL));
CREATE INDEX idempotency_key_outbox_expires_at_idx ON public.idempotency_key_outbox USING btree (expires_at) WHERE (published_at IS NOT NULL);
CREATE INDEX idempotency_key_outbox_order_key_seq_idx ON public.idempotency_key_outbox USING btree (order_key, seq) WHERE ((published_at IS NULL) AND (order_key IS NOT NULL));
CREATE INDEX idempotency_key_outbox_parked_at_idx ON public.idempotency_key_outbox USING btree (parked_at) WHERE (parked_at IS NOT NULL);
