//! A person at the pages of `idem console`.

use tokio::process::Child;

use super::*;

pub(super) struct Operator {
    pub(super) address: String,
    cookie: String,
    _console: Child,
}

impl Operator {
    pub(super) async fn at(incident: &Incident, name: &str, longest_call: &str) -> Self {
        let mut console = Command::new(env!("CARGO_BIN_EXE_idem"));
        console.args([
            "--database",
            &incident.url,
            "--longest-call",
            longest_call,
            "console",
            "--decide",
            name,
        ]);
        let mut console =
            console.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().expect("it runs");
        let mut lines = BufReader::new(console.stdout.take().expect("piped")).lines();
        let line = lines.next_line().await.expect("text").expect("an address");
        let (address, token) = line.trim_start_matches("Open ").split_once("/enter/").expect("a token");
        let cookie = format!("idem_{}={token}", address.rsplit(':').next().expect("a port"));
        Self { address: address.to_owned(), cookie, _console: console }
    }

    pub(super) async fn sees(&self, path: &str) -> String {
        self.read(reqwest::Client::new().get(self.address.clone() + path)).await
    }

    pub(super) async fn sends(&self, path: &str, form: &str) -> String {
        let request = reqwest::Client::new().post(self.address.clone() + path).body(form.to_owned());
        self.read(request.header("content-type", "application/x-www-form-urlencoded")).await
    }

    /// Sends the form with the file of findings.
    pub(super) async fn uploads(&self, fields: &[(&str, &str)]) -> String {
        let part = |(name, text): &(&str, &str)| {
            format!("--cut\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
        };
        let body = fields.iter().map(part).collect::<String>() + "--cut--\r\n";
        let request = reqwest::Client::new().post(self.address.clone() + "/doubts/file").body(body);
        self.read(request.header("content-type", "multipart/form-data; boundary=cut")).await
    }

    /// Returns the address to which a form redirects.
    pub(super) async fn leads_to(&self, path: &str, form: &str) -> String {
        let request = reqwest::Client::new().post(self.address.clone() + path).body(form.to_owned());
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        let request = request.header("cookie", &self.cookie).header("sec-fetch-site", "same-origin");
        request.send().await.expect("a response").url().as_str().replace(&self.address, "")
    }

    /// Sends the first form of a page that has this text, with its hidden and ticked fields and these others.
    pub(super) async fn submits(&self, path: &str, page: &str, text: &str, typed: &str) -> String {
        let form = page.split("<form").skip(1).find(|form| form.contains(text)).expect(page);
        let (tag, fields) = form.split("</form>").next().and_then(|it| it.split_once('>')).expect("a form");
        let action = attribute(tag, "action");
        let hidden =
            fields.split('<').filter(|tag| tag.contains(r#"type="hidden""#) || tag.contains(" checked>"));
        let hidden =
            hidden.map(|tag| (attribute(tag, "name"), attribute(tag, "value").replace("&#34;", "\"")));
        let mut encoded = reqwest::Url::parse("http://form").expect("an address");
        encoded.query_pairs_mut().extend_pairs(hidden);
        let path = if action.starts_with('/') { action.to_owned() } else { format!("{path}{action}") };
        self.sends(&path, &format!("{}&{typed}", encoded.query().unwrap_or_default())).await
    }

    async fn read(&self, request: reqwest::RequestBuilder) -> String {
        let request = request.header("cookie", &self.cookie).header("sec-fetch-site", "same-origin");
        let page = request.send().await.expect("a response").text().await.expect("text");
        page.rsplit("<main").next().unwrap_or_default().to_owned()
    }
}

fn attribute<'a>(tag: &'a str, name: &str) -> &'a str {
    tag.split_once(&format!(" {name}=\"")).and_then(|(_, rest)| rest.split('"').next()).unwrap_or_default()
}

#[track_caller]
pub(super) fn has(page: &str, texts: &[&str]) {
    assert!(texts.iter().all(|text| page.contains(text)), "it lacks one of {texts:?}: {page}");
}

impl Incident {
    /// The field with which a page names the dead letters that `idem outbox` lists with this filter.
    pub(super) async fn letters_with(&self, filter: &str) -> String {
        let groups = self.json(&["outbox", filter]).await;
        let ids = groups.as_array().expect("groups").iter().flat_map(|it| it["ids"].as_array().expect("ids"));
        format!("ids={}", ids.filter_map(Value::as_str).collect::<Vec<_>>().join("+"))
    }

    /// The address of an operation's page, and its version.
    pub(super) async fn page_of(&self, text: &str) -> (String, String) {
        let shown = self.json(&["show", text]).await;
        let [operation, version] =
            ["operation", "version"].map(|it| shown[it].as_str().expect("text").to_owned());
        (format!("/operation/{operation}"), version)
    }
}
