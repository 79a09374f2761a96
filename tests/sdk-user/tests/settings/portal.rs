//! Generated lives of an admin page, from its set-up on. The page knows no key and no placeholder.

use std::{collections::BTreeMap, time::Duration};

use holdfast_client::{ConfigBuilder, Form, Secret, config::FieldError};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::{Cluster, TIMEOUT, laws::seeds, passwords::MARK, remove};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Portal {
    name: String,
    port: u16,
    #[serde(default, with = "holdfast_client::units::duration::option")]
    timeout: Option<Duration>,
    smtp: Smtp,
    providers: Vec<Provider>,
    directories: BTreeMap<String, Provider>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Smtp {
    host: String,
    password: Secret<String>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Provider {
    id: u64,
    password: Secret<String>,
}

/// What a person does. It applies to a form and to the expected settings alike.
#[derive(Debug)]
enum Action {
    Set(&'static str, Json),
    AddProvider(Json),
    RemoveProvider(usize),
    SwapProviders(usize, usize),
    AddDirectory(String, Json),
    RenameDirectory(String, String),
}

#[tokio::test]
async fn a_page_checks_saves_and_undoes_what_its_person_has_meant() {
    let cluster = Cluster::start().await;
    for seed in seeds() {
        println!("seed {seed}");
        let builder = builder(&cluster, &format!("portal/{seed}/"));
        live(builder, &mut StdRng::seed_from_u64(seed)).await;
    }
}

fn builder(cluster: &Cluster, prefix: &str) -> ConfigBuilder<Portal> {
    let variables = [
        ("GATE_SMTP__HOST".to_owned(), "mail".to_owned()),
        ("GATE_SMTP__PASSWORD".to_owned(), format!("{MARK}smtp")),
    ];
    let builder = cluster.client.config(prefix).defaults(Portal::default());
    let builder = builder.env_from("GATE_", variables).reveal("test");
    builder
        .allow_empty_start()
        .validate(|portal: &Portal| match &*portal.name {
            "" => Err(FieldError::for_field(["name"], "give it a name")),
            _ => Ok(()),
        })
}

async fn live(builder: ConfigBuilder<Portal>, random: &mut StdRng) {
    let mut expected = json!({
        "name": "Gate", "port": 0, "providers": [], "directories": {},
        "smtp": { "host": "mail", "password": format!("{MARK}smtp") },
    });
    let refusal = builder.clone().open().await.err().unwrap();
    assert!(refusal.field_error().unwrap().path().eq(["name"]));
    let set_up = builder.editor().unwrap();
    let mut form = set_up.form().await.unwrap();
    form.settings["name"] = json!("Gate");
    let first = set_up.save(&form, "").await.unwrap().revision;

    let config = builder.open().await.unwrap();
    let mut history = vec![(first, expected.clone())];
    for _ in 0..STEPS {
        let mut form = through_a_browser(&config.form().await.unwrap());
        for _ in 0..random.random_range(1..4) {
            let action = Action::any(random, &expected);
            println!("{action:?}");
            action.apply(&mut form.settings);
            action.apply(&mut expected);
        }
        let (mistaken, field, words) = with_mistake(&form, random);
        let checked = config.check(&mistaken).await.unwrap_err();
        let saved = config.save(&mistaken, "").await.unwrap_err();
        assert_eq!(checked.to_string(), saved.to_string());
        let error = saved.field_error().unwrap();
        assert!(error.path().eq(field.split('/')), "{error}");
        assert!(error.message().contains(words), "{error}");

        assert_eq!(config.check(&form).await.unwrap(), typed(&expected));
        let revision = config.save(&form, "").await.unwrap().revision;
        assert!(config.wait_for(revision, TIMEOUT).await);
        assert_eq!(*config.load_full(), typed(&expected));
        history.push((revision, expected.clone()));
    }
    let (revision, earlier) = history.choose(random).unwrap();
    let form = config.form().await.unwrap();
    config.undo(&form, *revision, "").await.unwrap();
    assert_eq!(*config.load_full(), typed(earlier));
}

impl Action {
    fn any(random: &mut StdRng, settings: &Json) -> Self {
        let providers = settings["providers"].as_array().unwrap().len();
        let directories = Vec::from_iter(settings["directories"].as_object().unwrap().keys());
        let new_name = format!("é/{}.@", random.random::<u32>());
        let password = format!("{MARK}{}", random.random::<u32>());
        // A browser rounds large numbers. Only within a list does a save give them back.
        let provider = |id: u64| json!({ "id": id, "password": password });
        match random.random_range(0..9) {
            0 => Self::Set("port", json!(random.random::<u16>())),
            1 => Self::Set("timeout", json!([Some("90s"), None].choose(random))),
            2 if providers > 0 => Self::RemoveProvider(random.random_range(0..providers)),
            3 | 4 if providers > 1 => Self::SwapProviders(0, random.random_range(1..providers)),
            5 if let Some(name) = directories.choose(random) => {
                Self::RenameDirectory((*name).clone(), new_name)
            }
            5 | 6 => Self::AddDirectory(new_name, provider(random.random::<u32>().into())),
            _ => Self::AddProvider(provider(random.random())),
        }
    }

    fn apply(&self, settings: &mut Json) {
        let providers = settings["providers"].as_array_mut().unwrap();
        match self {
            Self::AddProvider(provider) => providers.push(provider.clone()),
            Self::RemoveProvider(position) => drop(providers.remove(*position)),
            Self::SwapProviders(one, other) => providers.swap(*one, *other),
            Self::Set(field, value) => settings[field] = value.clone(),
            Self::AddDirectory(name, provider) => settings["directories"][name] = provider.clone(),
            Self::RenameDirectory(from, to) => {
                settings["directories"][to] = remove(&mut settings["directories"], from);
            }
        }
    }
}

/// The form with one wrong value, its field, and words of the message.
fn with_mistake(form: &Form, random: &mut StdRng) -> (Form, &'static str, &'static str) {
    let mistakes = [
        ("name", json!(""), "give it a name"),
        ("port", json!(70_000), "a whole number from 0 to 65535"),
        ("smtp/host", json!("other"), "environment"),
    ];
    let (field, value, words) = mistakes.choose(random).unwrap().clone();
    let mut form = form.clone();
    *form.settings.pointer_mut(&format!("/{field}")).unwrap() = value;
    (form, field, words)
}

/// JavaScript keeps each number as a float, and prints its shortest digits.
fn through_a_browser(form: &Form) -> Form {
    fn round(json: &mut Json) {
        match json {
            Json::Array(items) => items.iter_mut().for_each(round),
            Json::Object(fields) => fields.values_mut().for_each(round),
            Json::Number(number) => *number = number.as_f64().unwrap().to_string().parse().unwrap(),
            _ => {}
        }
    }
    let mut page = json!(form);
    assert!(!page.to_string().contains(MARK), "{page}");
    round(&mut page);
    serde_json::from_value(page).unwrap()
}

fn typed(settings: &Json) -> Portal {
    serde_json::from_value(settings.clone()).unwrap()
}

const STEPS: usize = 12;
